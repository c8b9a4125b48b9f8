# shellcheck shell=bash
# Shows the progress of the long steps of startupDev.sh, and keeps their output in a file.
#
# A terminal gets one line for each step, which is redrawn every second. Anything else gets plain
# lines at an interval, also while a single crate compiles for minutes.

readonly progress_interval_seconds=15

start_build_log() {
    build_log=$RDB_HOME/rdb/build.log
    : >"$build_log"
}

# build_step TITLE COMMAND...: `with_progress`, which ends the script if the command fails.
build_step() {
    with_progress "$@" && return
    step_output | tail -n 30 >&2
    fail "$1 failed" "the whole output is in $build_log"
}

# with_progress TITLE COMMAND...: runs the command, and returns its exit status.
with_progress() {
    local title=$1 started=$SECONDS status=0 result='done' reporter
    echo "== $title" >>"$build_log"
    step_first_line=$(($(grep -ac '' "$build_log") + 1))

    # The command stays in the foreground, so that Ctrl-C reaches it.
    report_progress "$title" "$started" &
    reporter=$!
    "${@:2}" >>"$build_log" 2>&1 || status=$?
    { kill "$reporter" && wait "$reporter"; } 2>/dev/null || true

    [ "$status" -eq 0 ] || result=failed
    show_progress "$title" "$started" "$result"
    if can_redraw; then echo >&2; fi
    return "$status"
}

# report_progress TITLE STARTED: runs until it is killed, or the script has ended.
report_progress() {
    local due=0
    # The `sleep` outlives this function, so it must not keep the caller's pipes open.
    while sleep 1 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do
        if can_redraw || [ "$SECONDS" -ge "$due" ]; then
            show_progress "$1" "$2" "$(latest_crate)"
            due=$((SECONDS + progress_interval_seconds))
        fi
    done
}

# show_progress TITLE STARTED DETAIL
show_progress() {
    local seconds=$((SECONDS - $2)) line
    printf -v line '%3d:%02d  %s%s' $((seconds / 60)) $((seconds % 60)) "$1" "${3:+: $3}"
    # A line that wraps cannot be redrawn.
    if can_redraw; then printf '\r%.79s\033[K' "$line" >&2; else say "$line"; fi
}

can_redraw() {
    [ -t 2 ] && [ "${TERM:-dumb}" != dumb ]
}

# Prints the number and the name of the last crate that Cargo has started in this step, if any.
latest_crate() {
    local crates
    crates=$(step_output | grep -ao 'Compiling [A-Za-z0-9_-]* v') || return 0
    echo "crate $(grep -c '' <<<"$crates"): $(tail -n 1 <<<"$crates" | cut -d ' ' -f 2)"
}

# Prints the output of the current step, without the colours that the engine adds.
step_output() {
    local line escape=$'\033'
    tail -n "+$step_first_line" "$build_log" | while IFS= read -r line || [ -n "$line" ]; do
        line=${line//"${escape}[91m"/}
        printf '%s\n' "${line//"${escape}[0m"/}"
    done
}
