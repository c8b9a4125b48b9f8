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

# Stops a unit, or verifies a stopped one and runs its ExecStart with its user and environment, but
# no sandbox.
systemctl() {
    local name=${*: -1} unit warnings user group mask directory
    if [ "$1" = stop ]; then
        local pid
        pid=$(cat "/run/$name.pid") && kill "$pid" || return
        while [ -e "/proc/$pid" ]; do sleep 0.1; done
        return 0
    fi
    [[ $* =~ ^(enable --now|start|restart)\ "$name"$ ]] || return
    if [ "$1" = restart ] && [ -e "/proc/$(cat "/run/$name.pid" 2>/dev/null || echo none)" ]; then
        systemctl stop "$name" || return
    fi
    unit=/lib/systemd/system/$name.service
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
    unit_setting "$unit" ExecStart | sed "s/^/umask ${mask:-022}; exec /" >"/run/$name.sh"
    eval "exec setpriv --reuid ${user:-root} --regid ${group:-root} --init-groups \
        env -i -C / $(unit_setting "$unit" Environment) sh /run/$name.sh" >>"/run/$name.log" 2>&1 &
    echo $! >"/run/$name.pid"
}

# unit_setting FILE NAME: prints the value, with its continuation lines joined.
unit_setting() {
    sed -z 's/\\\n//g' "$1" | sed -n "s/^$2=//p"
}

export -f ssh scp apt-get systemctl unit_setting
