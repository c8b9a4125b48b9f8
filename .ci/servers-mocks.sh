# The commands of docs/operations/servers.md that check-servers replaces, as exported functions.
# A server is the network namespace NAME with the root directory /run/servers/NAME.

# ssh [root@]NAME COMMAND...
ssh() {
    local host=${1#root@}
    ip netns exec "$host" chroot "/run/servers/$host" bash -c "umask 022; cd /root; ${*:2}"
}

scp() {
    local word words=()
    for word; do
        if [[ $word =~ ^root@([^:]+):(/?)(.*) ]]; then
            word=/run/servers/${BASH_REMATCH[1]}${BASH_REMATCH[2]:-/root/}${BASH_REMATCH[3]}
        fi
        words+=("$word")
    done
    cp "${words[@]}"
}

# Installs packages, with their maintainer scripts. A named package comes from the files that
# `cargo xtask setup` downloaded, unless this machine has it installed.
apt-get() {
    local word options=(--refuse-downgrade)
    for word; do
        case $word in
        update | install | -y | -o) ;;
        --allow-downgrades) options+=(--force-downgrade) ;;
        Dpkg::Options::=*) options+=("${word#*=}") ;;
        ./*.deb) dpkg --install --no-triggers --force-confmiss "${options[@]}" "$word" ;;
        *)
            [[ $(dpkg --status "$word" 2>/dev/null) == *" ok installed"* ]] ||
                dpkg --install --no-triggers "/run/debs/$word"/*.deb
            ;;
        esac || return
    done
}

# Knows only the commands that the pages use. Nothing restarts a unit that has failed.
systemctl() {
    local name
    case $* in
    'stop '*) stop_unit "$2" ;;
    'start '*) start_unit "$2" ;;
    'restart '*) stop_unit "$2" && start_unit "$2" ;;
    'enable --now '*) start_unit "$3" ;;
    'disable --now '*) for name in "${@:3}"; do stop_unit "$name" || return; done ;;
    *) return 1 ;;
    esac
}

unit_runs() {
    [ -s "/run/$1.pid" ] && [ -e "/proc/$(cat "/run/$1.pid")" ]
}

stop_unit() {
    [ -e "/lib/systemd/system/$1.service" ] || return
    if unit_runs "$1"; then kill "$(cat "/run/$1.pid")"; fi
    while unit_runs "$1"; do sleep 0.1; done
    rm -f "/run/$1.pid"
}

# Verifies a unit, and runs its ExecStart with its user and environment, but no sandbox.
start_unit() {
    local name=$1 unit=/lib/systemd/system/$1.service warnings user group mask directory variables
    if unit_runs "$name"; then return 0; fi
    # An unknown setting is only a warning.
    if ! warnings=$(systemd-analyze verify --man=no "$unit" 2>&1) ||
        [[ $warnings == *"$name.service"* ]]; then
        echo "$warnings" >&2
        return 1
    fi
    user=$(unit_setting "$unit" User)
    group=$(unit_setting "$unit" Group)
    mask=$(unit_setting "$unit" UMask)
    directory=$(unit_setting "$unit" RuntimeDirectory)
    [ -z "$directory" ] || rm -rf "/run/$directory"
    [ -z "$directory" ] || install -d -o "${user:-root}" -g "${group:-root}" "/run/$directory"
    for directory in $(unit_setting "$unit" StateDirectory); do
        install -d -m 700 -o "${user:-root}" -g "${group:-root}" "/var/lib/$directory"
    done
    variables=$(unit_setting <(cat "$unit" /etc/systemd/system/"$name".service.d/*.conf 2>/dev/null) \
        Environment | tr '\n' ' ')
    unit_setting "$unit" ExecStart | sed "s/^/umask ${mask:-022}; exec /" >"/run/$name.sh"
    spawn "$name" "$(unit_setting "$unit" Type)" "exec setpriv --reuid ${user:-root} \
        --regid ${group:-root} --init-groups env -i -C / NOTIFY_SOCKET=/run/$name.notify \
        $variables sh /run/$name.sh </dev/null >>/run/$name.log 2>&1"
}

# spawn NAME TYPE COMMAND: starts the command in the background. With the type notify, it fails if
# the command exits before it has sent READY=1, or at systemd's default timeout.
spawn() {
    perl -MSocket -MPOSIX=WNOHANG - "$@" <<'PERL'
my ($name, $type, $command) = @ARGV;
my $path = "/run/$name.notify";
unlink $path;
socket(my $socket, AF_UNIX, SOCK_DGRAM, 0) or die "socket: $!";
bind($socket, pack_sockaddr_un($path)) && chmod(0666, $path) or die "$path: $!";
my $pid = fork() // die "fork: $!";
exec "bash", "-c", $command unless $pid;
open(my $file, ">", "/run/$name.pid") or die "$name.pid: $!";
print $file "$pid\n";
exit if $type ne "notify";
for (1 .. 900) {
    recv($socket, my $message, 4096, MSG_DONTWAIT);
    exit if $message =~ /^READY=1$/m;
    die "$name exited before it had started\n" if waitpid($pid, WNOHANG);
    select(undef, undef, undef, 0.1);
}
kill "TERM", $pid;
die "$name did not report its start\n";
PERL
}

# unit_setting FILE NAME: prints the value, with its continuation lines joined.
unit_setting() {
    sed -z 's/\\\n//g' "$1" | sed -n "s/^$2=//p"
}

export -f ssh scp apt-get systemctl unit_runs stop_unit start_unit spawn unit_setting
