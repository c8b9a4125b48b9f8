# shellcheck shell=bash disable=SC2031
# The part of startupDev.sh that creates the cluster from a backup.
#
# The backup is chosen and verified before any node starts. A temporary container then runs
# `rdb restore` in place of the first node, and sends the rows to the others. Until that succeeds,
# the file `restoring` has three lines: the user's arguments, the chosen backup, and the flags that
# choose an instant if that is a destination. A repeated command thus resumes with the same backup,
# and a plain start cannot bootstrap an empty cluster.

# Shows warnings, and what the node waits for.
readonly restore_log=warn,node::shared=info,server::auth=error

restore_source='' restore_identity='' restore_into='' restore_choice=() restore_flags=()

# set_restore_option FLAG [VALUE]
set_restore_option() {
    case $1 in
    --restore)
        restore_source=$2
        is_s3 "$2" || restore_source=$(resolved "$(absolute "$2")")
        ;;
    --identity)
        # The error of cat would show a key that was passed instead of its file.
        restore_identity+=$(cat "$(absolute "$2")" 2>/dev/null)$'\n' ||
            fail "cannot read the file after --identity" "pass the file that age-keygen wrote"
        ;;
    --keep-tokens | --drop-tokens | --copy) restore_flags+=("$1") ;;
    --bump-revision)
        # `rdb restore` would reject it only after the other nodes have started.
        if [[ ! $2 =~ ^[0-9]{1,16}$ ]] || [ "$2" -gt $((1 << 52)) ]; then
            fail "--bump-revision is '$2'" "pass a number up to 2^52, such as 1000000000"
        fi
        restore_flags+=("$1" "$2")
        ;;
    --into) restore_into=$2 restore_flags+=("$1" "$2") ;;
    *) restore_choice+=("$1" "$2") ;;
    esac
}

# Prints the arguments that a resumed restore must repeat.
restore_arguments() {
    printf ' %q' --restore "$restore_source" ${restore_choice[@]+"${restore_choice[@]}"} \
        ${restore_flags[@]+"${restore_flags[@]}"}
}

# Fails unless this run may use the nodes' directories. Sets `resumed_backup` when resuming.
check_restore() {
    local arguments
    readonly restoring=$RDB_HOME/rdb/restoring
    resumed_backup='' instant=''
    [[ -n $restore_source || -z $restore_identity${restore_choice[*]:-}${restore_flags[*]:-} ]] ||
        fail "--at, --cluster, --identity, --copy, the token flags, --bump-revision and --into need --restore" \
            "./startupDev.sh --help"
    if [ -f "$restoring" ] && cluster_exists; then
        { IFS= read -r arguments && IFS= read -r resumed_backup && { read -r instant || true; }; } <"$restoring"
        [ "$arguments" = "$(restore_arguments)" ] ||
            fail "the restore of $resumed_backup is incomplete" \
                "resume it with ./startupDev.sh$arguments, or abandon it with ./stopDev.sh --move-data"
    elif [ -n "$restore_source" ] && cluster_exists; then
        fail "there is a cluster in $(data_place), and a restore never overwrites data" \
            "move its data aside first: ./stopDev.sh --move-data"
    else
        rm -f "$restoring" "$restoring.backup"
    fi
    if is_s3 "$restore_source"; then
        require_s3_keys
    elif [ -n "$restore_source" ]; then
        check_mountable "$restore_source"
        [ -f "${resumed_backup:-$restore_source}" ] || [ -d "${resumed_backup:-$restore_source}" ] ||
            fail "there is no file or directory ${resumed_backup:-$restore_source}" \
                "restore a backup file, an etcd snapshot, a directory of backups, or s3://BUCKET/PREFIX"
    fi
}

restore() {
    local backup=$resumed_backup names reader_options reader_arguments
    # shellcheck disable=SC2207
    names=($(nodes member))
    [ -n "$backup" ] || choose_backup
    say "restoring $backup${instant:+ $instant}"
    printf '%s\n' "$(restore_arguments)" "$backup" "$instant" | write_private "$restoring"
    # A killed script leaves its container running, and those of the old cluster must not start.
    docker rm --force "${RDB_PREFIX:-}"{rdb_restore,rdbproxy,"${names[0]}"} >/dev/null 2>&1 || true
    rm -f "$token"
    if [ -n "$resumed_backup" ] && has_restored "${names[0]}"; then
        say "the interrupted run has loaded all rows"
    else
        load_backup "$backup" "${names[@]}"
    fi
    rm -f "$restoring" "$restoring.backup"
}

# has_restored NODE: whether the node has bootstrapped its cluster, and no restore is pending there.
has_restored() {
    local identity
    identity=$(run_as_caller --network none -v "$(data_of "$1"):/data:ro" debian:bookworm-slim \
        cat /data/identity 2>/dev/null) || return 1
    [[ $identity == *'"founded": true'* && $identity != *'"restoring"'* ]]
}

# load_backup BACKUP NODE...: starts all nodes but the first, and runs `rdb restore` in its place.
load_backup() {
    local backup=$1 first=$2 secret
    shift 2
    if ! is_s3 "$backup" && ! nodes_may -r "$backup"; then
        [ -z "$instant" ] || fail "the nodes cannot read $backup" "let all users read its files"
        write_for_nodes "$restoring.backup" <"$backup"
        backup=$restoring.backup
    fi
    [ $# -eq 0 ] || up "$@"
    prepare_reader "$backup" ro,z
    # shellcheck disable=SC2206
    reader_arguments+=($instant)
    secret=$(with_identity "${compose[@]}" run --rm -T --name "${RDB_PREFIX:-}rdb_restore" \
        --use-aliases "${reader_options[@]}" "$first" restore "${reader_arguments[@]}" \
        ${restore_flags[@]+"${restore_flags[@]}"} --log-level "$restore_log") ||
        fail "the restore is incomplete" "fix the error above, and repeat the command to resume it"
    [ -n "$secret" ] || return 0
    # After an earlier run got to the last step, the token is invalid. enable_auth creates one.
    [ -n "$resumed_backup" ] || printf '%s\n' "$secret" | write_private "$token"
    say "see $token"
}

# Sets the caller's `backup` to the path or URL of a verified backup or etcd snapshot, or to a
# destination whose continuous backup is newer. In that case, it also sets `instant`.
choose_backup() {
    local kind cluster time
    say "verifying the backup"
    prepare_reader "$restore_source" ro
    if backup=$(verify_backup); then
        [ -z "$restore_into" ] ||
            fail "--into is only for an etcd snapshot" "leave it out to restore a backup of rdb"
        backup=${backup#/host}
        IFS=$'\t' read -r kind cluster time <<<"$backup"
        [ "$kind" != continuous ] || instant="--cluster $cluster --at $time" backup=$restore_source
    elif [ "$backup" = etcd ] && verify_snapshot; then
        backup=$restore_source
    else
        fail "cannot restore $restore_source; no node was started" "see the error above"
    fi
}

# Prints the chosen backup or instant. For an etcd snapshot, it prints `etcd` instead of the error,
# and fails.
verify_backup() {
    local line
    read_source backup verify -o plain "${reader_arguments[@]}" \
        ${restore_choice[@]+"${restore_choice[@]}"} 2>&1 >&3 |
        while IFS= read -r line; do
            case $line in
            *' is an etcd snapshot'*) echo etcd && cat >/dev/null ;;
            *) say "$line" ;;
            esac
        done
} 3>&1

# `rdbctl import` reads neither S3 nor encrypted files, so only `rdb restore` verifies those.
verify_snapshot() {
    if is_s3 "$restore_source" || [ -n "$restore_identity" ]; then return; fi
    # The bump only silences a note that does not apply to a restore.
    read_source import --dry-run --bump-revision 0 ${restore_into:+"--into=$restore_into"} \
        "${reader_arguments[0]}" >/dev/null
}

# read_source ARGUMENT...: runs rdbctl with access to the source.
read_source() {
    with_identity run_as_caller -i "${reader_options[@]}" --entrypoint rdbctl \
        "${RDB_IMAGE:-rdb:dev}" "$@"
}

# prepare_reader SOURCE MOUNT_OPTIONS: sets the caller's `reader_options` for the container engine,
# and `reader_arguments` for the program that reads the source.
prepare_reader() {
    local name
    if is_s3 "$1"; then
        reader_options=(-v "$s3_files:/s3:$2")
        reader_arguments=("$1" ${RDB_BACKUP_S3_ENDPOINT:+"--s3-endpoint=$RDB_BACKUP_S3_ENDPOINT"}
            ${RDB_BACKUP_S3_REGION:+"--s3-region=$RDB_BACKUP_S3_REGION"}
            ${RDB_BACKUP_S3_ADDRESSING:+"--s3-addressing=$RDB_BACKUP_S3_ADDRESSING"}
            ${RDB_BACKUP_S3_CA:+--s3-ca=/s3/ca.crt})
        if has_aws_keys && [ -z "${RDB_BACKUP_S3_CREDENTIALS:-}" ]; then
            reader_arguments+=(--s3-credentials=env)
            for name in "${aws_variables[@]}"; do reader_options+=(${!name:+-e "$name"}); done
        else
            reader_arguments+=("--s3-credentials=$(s3_credentials /s3)")
        fi
    else
        reader_options=(-v "$1:/host$1:$2")
        reader_arguments=("/host$1")
    fi
    # A compressed, encrypted or remote etcd snapshot is unpacked in this temporary volume.
    reader_options+=(-v /tmp)
    [ -z "$restore_identity" ] || reader_arguments+=(--identity /dev/stdin)
}

# with_identity COMMAND...: passes the private key through a pipe, so that no container stores it.
with_identity() {
    "$@" < <(printf '%s\n' "$restore_identity")
}
