//! Tests that the command of `rdbctl lock` never outlives the lock, and keeps its signals.

use tests::Cluster;

use super::one_node;

/// Shell functions, and a program `step NAME` that holds a file lock on `NAME` while it runs.
const PRELUDE: &str = r#"
set -e
await() { until eval "$1"; do sleep 0.05; done; }
printf '#!/bin/sh\nexec 9>$1; flock 9; echo $$ >$1; exec sleep 200 >/dev/null 2>&1' >step
chmod +x step
"#;

/// Runs a script without a terminal, and returns its output.
#[track_caller]
fn run(cluster: &Cluster, script: &str) -> String {
    std::fs::write(cluster.root().join("test.sh"), [PRELUDE, script].concat()).unwrap();
    cluster.shell("setsid -w timeout -s KILL 120 bash test.sh").ok()
}

/// Runs a script that types into an interactive shell on a terminal, with `keys`.
#[track_caller]
fn run_in_terminal(cluster: &Cluster, script: &str) -> String {
    let start = r#"
        mkfifo keyboard
        SHELL=/bin/sh env --default-signal script -qfc 'exec bash --norc -ib' /dev/null \
            <keyboard > >(tee screen >&2) &
        terminal=$!
        trap 'kill -9 $terminal || true' EXIT
        exec 8>keyboard
        keys() { printf "$1" >&8; }
        shows() { await "grep -q '$1' screen"; }
    "#;
    run(cluster, &[start, script].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_processes_end_before_the_next_holder_however_rdbctl_fails() {
    let (cluster, _) = one_node().await;
    let script = r#"
        check() {
            mkdir $1; cd $1
            setsid rdbctl lock c $1 --ttl 6s -- sh -c 'echo $PPID >supervisor
                (../step orphan &); setsid ../step session & timeout 200 ../step group; true' &
            await '[ -s orphan -a -s session -a -s group ]'
            eval "$2"
            rdbctl lock c $1 --ttl 1h -- flock -n orphan flock -n session flock -n group true
            kill -CONT $! || true
            wait $! || echo $1 $?
        }
        {
            check killed 'kill -KILL $!' &
            check group 'kill -KILL -- -$!' &
            check stopped 'kill -STOP $!' &
            check unsupervised 'kill -KILL $(cat supervisor)' &
        } | sort
    "#;
    assert_eq!(run(&cluster, script), "group 137\nkilled 137\nstopped 6\nunsupervised 1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_is_held_for_children_but_not_for_daemons() {
    let (cluster, _) = one_node().await;
    let script = r#"
        rdbctl lock c job --ttl 1h -- sh -c './step child & setsid ./step daemon & exit 7' 2>log &
        await '[ -s child -a -s daemon ] && grep -q "holding the lock" log'
        rdbctl lock c job --no-wait -- true || echo $?
        kill $!
        wait $! || echo $?
        flock -n child true
        kill $(cat daemon)

        for signal in TERM USR1; do
            rdbctl lock c job --ttl 1h -- sh -c "timeout 200 ./step $signal; true" &
            await "[ -s $signal ]"
            kill -$signal $!
            wait $! || kill -l $?
            flock -n $signal true
        done
    "#;
    assert_eq!(run(&cluster, script), "6\n7\nTERM\nUSR1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_inherits_signal_settings_and_files_and_sets_the_exit_code() {
    let (cluster, _) = one_node().await;
    let script = r#"
        lock='rdbctl lock c job --ttl 1h --'
        rdbctl collections create c --ordered >/dev/null
        settings() { env $1 $2 env --list-signal-handling ls /proc/self/fd 2>&1 5</dev/null; }
        for flags in '' --ignore-signal=HUP,INT,TSTP --block-signal=TERM,CHLD,RTMIN; do
            settings "$flags" '' >expected
            settings "$flags" "$lock" | diff expected -
        done
        echo input | env --ignore-signal=CHLD $lock cat
        $lock yes | head -1; kill -l ${PIPESTATUS[0]}
        $lock bash -c 'kill -RTMIN $$' || kill -l $?
    "#;
    assert_eq!(run(&cluster, script), "input\ny\nPIPE\nRTMIN\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_ends_the_wait_for_the_lock_unless_it_is_ignored() {
    let (cluster, _) = one_node().await;
    let script = r#"
        lock='rdbctl lock c job --ttl 1h --'
        $lock ./step held & holder=$!
        await '[ -s held ]'
        $lock echo interrupted & plain=$!
        nohup $lock echo survived &
        await '[ $(rdbctl count c -o plain) = 3 ]'
        kill -HUP $plain $!
        wait $plain || echo $?
        kill $holder
        wait $!
    "#;
    assert_eq!(run(&cluster, script), "130\nsurvived\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_shares_the_terminal_and_follows_job_control() {
    let (cluster, _) = one_node().await;
    let script = r#"
        lock='rdbctl lock c job --ttl 1h --'
        keys "$lock sed s/^/read-/\none\n"; shows read-one
        keys '\032'; shows Stopped
        keys 'echo stop-$?; fg\ntwo\n'; shows stop-148; shows read-two
        keys '\032'; await '[ $(grep -c Stopped screen) -ge 2 ]'
        keys 'fg\nagain\n'; shows read-again
        keys '\003'; await '[ $(rdbctl count c -o plain) = 0 ]'
        keys 'echo exit-$?\n'; shows exit-130

        keys "$lock sed 's/^/background-/;q' &\n"; shows 'Stopped.*background'
        keys 'fg\nthree\n'; shows background-three

        keys "$lock sh -c 'echo; ./step piped' | (read; sed s/^/pager-/ /dev/tty)\n"
        await '[ -s piped ]'
        keys 'four\n'; shows pager-four
        kill -9 $terminal
        $lock flock -n piped echo released after the hangup
    "#;
    assert_eq!(run_in_terminal(&cluster, script), "released after the hangup\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_to_the_job_arrive_once_and_an_ignored_ctrl_z_stops_nothing() {
    let (cluster, _) = one_node().await;
    // rdbctl is stopped at first, so that a forwarded signal could not merge with the original.
    let script = r#"
        echo 'trap "" TSTP; trap "echo INT >>got" INT; trap "echo HUP >>got" HUP
            trap "echo TERM >>got; exit" TERM
            cut -d" " -f5 /proc/$$/stat >group; cut -d" " -f4 /proc/$PPID/stat >pid
            while :; do sleep 0.1; done' >count
        keys "sh -c 'trap : HUP INT TSTP; rdbctl lock c job --ttl 1h -- sh count; echo end-\$?'\n"
        await '[ -s pid ]'
        kill -STOP $(cat pid)
        keys '\003'; await '[ -s got ]'
        kill -HUP -- -$(cat group); await 'grep -q HUP got'
        kill -CONT $(cat pid)
        keys '\032'; shows '\^Z'
        kill $(cat pid); shows 'end-[0-9]'
        cat got

        keys 'rdbctl lock c job --ttl 1h -- timeout 200 ./step moved\n'; await '[ -s moved ]'
        keys '\003'
        rdbctl lock c job --ttl 1h -- flock -n moved true
    "#;
    assert_eq!(run_in_terminal(&cluster, script), "INT\nHUP\nTERM\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_processes_in_a_terminal_end_when_the_lock_is_lost_or_the_job_is_killed() {
    let (cluster, _) = one_node().await;
    let script = r#"
        keys "rdbctl lock c a --ttl 1h -- sh -c './step lost; true'; echo lost-\$?\n"
        await '[ -s lost ]'
        rdbctl lease revoke c $(rdbctl lease list c -o plain | cut -f1) >&2
        shows lost-6
        flock -n lost echo lost

        keys "rdbctl lock c b --ttl 6s -- sh -c 'timeout 200 ./step killed; true' &\n"
        await '[ -s killed ]'
        keys "kill -9 %%1; rdbctl lock c c --ttl 6s -- ./step suspended\n"
        await '[ -s suspended ]'
        keys '\032'
        rdbctl lock c b --ttl 1h -- flock -n killed echo killed
        rdbctl lock c c --ttl 1h -- flock -n suspended echo suspended
        keys 'fg; echo resumed-$?\n'; shows resumed-6
    "#;
    assert_eq!(run_in_terminal(&cluster, script), "lost\nkilled\nsuspended\n");
}
