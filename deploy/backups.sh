# shellcheck shell=bash disable=SC2030,SC2031
# The part of startupDev.sh that configures scheduled backups.
#
# Every run remembers the RDB_BACKUP_* variables, so that omitting one never turns backups or their
# encryption off. S3 keys reach the nodes in a file, which `docker inspect` does not show.

readonly backup_settings=(TO CONTINUOUS EVERY OFFSET KEEP_LAST KEEP_DAILY PRUNE RECIPIENTS
    S3_ENDPOINT S3_REGION S3_CA S3_CREDENTIALS S3_ADDRESSING S3_ENCRYPTION S3_KMS_KEY)
readonly aws_variables=(AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN)

# Merges this run's variables with the remembered ones, and checks them. Changes no file.
choose_backups() {
    local name value
    readonly s3_files=$RDB_HOME/rdb/s3 given_destination=${RDB_BACKUP_TO:-}
    if [ -f "$RDB_HOME/rdb/backup.env" ]; then
        while IFS='=' read -r name value; do
            export "$name=${!name:-$value}"
        done <"$RDB_HOME/rdb/backup.env"
    fi
    for name in ${!RDB_BACKUP_*}; do
        [[ " ${backup_settings[*]} " == *" ${name#RDB_BACKUP_} "* ]] ||
            fail "$name is not a setting" "after RDB_BACKUP_, use one of: ${backup_settings[*]}"
        case ${name#RDB_BACKUP_}=${!name} in
        *$'\n'*) fail "$name has several lines" "separate the items of a list with commas" ;;
        *AGE-SECRET-KEY-*) fail "$name has a private key" "use the public key, age1..." ;;
        "${name#RDB_BACKUP_}=" | "${name#RDB_BACKUP_}=off" | S3_CREDENTIALS=env) unset "$name" ;;
        TO=s3://* | S3_CREDENTIALS=instance) ;;
        TO=*://*) fail "$name has an unknown scheme" "set it to a directory or s3://BUCKET/PREFIX" ;;
        TO=*) choose_backup_directory ;;
        S3_CA=* | S3_CREDENTIALS=*)
            export "$name=$(absolute "${!name}")"
            [ -f "${!name}" ] || fail "$name does not name a file" "correct it, or set it to off"
            ;;
        esac
    done
    if is_s3 "${RDB_BACKUP_TO:-}"; then require_s3_keys; fi
}

choose_backup_directory() {
    RDB_BACKUP_TO=$(absolute "$RDB_BACKUP_TO")
    check_mountable "$RDB_BACKUP_TO"
    # A remembered directory is not created again, because its disk may just be unmounted.
    [ -n "$given_destination" ] || [ -d "$RDB_BACKUP_TO" ] ||
        fail "the backup directory $RDB_BACKUP_TO is missing" \
            "mount its disk, or set RDB_BACKUP_TO to a directory or to off"
    [[ $(resolved "$RDB_BACKUP_TO")/ != "$(resolved "$RDB_HOME")"/rdb_replica_?/* ]] ||
        fail "RDB_BACKUP_TO is inside a node's data, and would be deleted with it" \
            "choose another directory, preferably on another disk"
}

is_s3() {
    [[ $1 == s3://* ]]
}

has_aws_keys() {
    [ -n "${AWS_ACCESS_KEY_ID:-}" ] && [ -n "${AWS_SECRET_ACCESS_KEY:-}" ]
}

require_s3_keys() {
    has_aws_keys || [ -n "${RDB_BACKUP_S3_CREDENTIALS:-}" ] || [ -f "$s3_files/credentials" ] ||
        fail "there are no credentials for S3" \
            "export AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set RDB_BACKUP_S3_CREDENTIALS"
}

# Creates the destination, and saves the settings for later runs and for Compose.
save_backups() {
    local to=${RDB_BACKUP_TO:-}
    if [ -n "$to" ] && ! is_s3 "$to" && [ ! -d "$to" ]; then
        make_private_directory "$to"
    fi
    save_s3_files
    assignments "${backup_settings[@]/#/RDB_BACKUP_}" | write_private "$RDB_HOME/rdb/backup.env"
    if [ -n "$to" ]; then
        backup_services | write_private "$RDB_HOME/rdb/backup.yml"
    else
        rm -f "$RDB_HOME/rdb/backup.yml"
    fi
    choose_compose
}

save_s3_files() {
    make_private_directory "$s3_files"
    [ -z "${RDB_BACKUP_S3_CA:-}" ] || write_for_nodes "$s3_files/ca.crt" <"$RDB_BACKUP_S3_CA"
    if [[ ${RDB_BACKUP_S3_CREDENTIALS:-} == /* ]]; then
        write_for_nodes "$s3_files/credentials" <"$RDB_BACKUP_S3_CREDENTIALS"
    elif is_s3 "${RDB_BACKUP_TO:-}" && has_aws_keys && [ -z "${RDB_BACKUP_S3_CREDENTIALS:-}" ]; then
        # Keys that the shell has for another purpose must not replace the saved ones.
        if [ -n "$given_destination" ] || [ ! -f "$s3_files/credentials" ]; then
            assignments "${aws_variables[@]}" | write_for_nodes "$s3_files/credentials"
        fi
    fi
}

# s3_credentials DIRECTORY: prints backup.s3_credentials for a container with `s3_files` there.
s3_credentials() {
    if [ "${RDB_BACKUP_S3_CREDENTIALS:-}" = instance ]; then
        echo instance
    else
        echo "$1/credentials"
    fi
}

# Prints a Compose file that gives each node the settings, with the paths inside its container.
backup_services() (
    if is_s3 "$RDB_BACKUP_TO"; then
        mount=$s3_files:/etc/rdb/s3:ro,z
        RDB_BACKUP_S3_CA=${RDB_BACKUP_S3_CA:+/etc/rdb/s3/ca.crt}
        RDB_BACKUP_S3_CREDENTIALS=$(s3_credentials /etc/rdb/s3)
    else
        mount=$RDB_BACKUP_TO:/var/backups/rdb:z
        RDB_BACKUP_TO=/var/backups/rdb
        for name in ${!RDB_BACKUP_S3_*}; do unset "$name"; done
    fi
    echo "# Written by startupDev.sh, from the RDB_BACKUP_* variables."
    echo "x-backups: &backups"
    echo "  volumes: [$(compose_string "$mount")]"
    echo "  environment:"
    for name in ${!RDB_BACKUP_*}; do
        [ -z "${!name}" ] || echo "    $name: $(compose_string "${!name}")"
    done
    echo "services:"
    for ((n = 0; n < nodes_max; n++)); do echo "  rdb_replica_$n: *backups"; done
)

# Quotes text for YAML, and protects it from Compose's interpolation.
compose_string() {
    local text=$1 special
    for special in "'" '$'; do text=${text//$special/$special$special}; done
    printf "'%s'" "$text"
}

# Finds unusable settings before any node is restarted with them.
check_backups() {
    local names
    [ -n "${RDB_BACKUP_TO:-}" ] || return 0
    is_s3 "$RDB_BACKUP_TO" || nodes_may -w "$RDB_BACKUP_TO" ||
        fail "the nodes run as user $RDB_UID, who cannot write to $RDB_BACKUP_TO" \
            "chown $RDB_UID $(printf %q "$RDB_BACKUP_TO"), or name a new directory inside it"
    names=$(nodes member)
    "${compose[@]}" run --rm -T "${names%%[[:space:]]*}" config check </dev/null >/dev/null ||
        fail "the nodes' settings are invalid; no node was restarted" \
            "rerun this script with a corrected variable, or set it to off"
}

# nodes_may -r|-w PATH: whether the nodes' user can read or write the path, once it is mounted.
nodes_may() {
    docker run --rm --network none --cap-drop ALL --security-opt label=disable \
        --user "$RDB_UID:$RDB_GID" -v "$2:/mounted" debian:bookworm-slim test "$1" /mounted
}

backups_line() {
    if [ -n "${RDB_BACKUP_TO:-}" ]; then
        echo "Backups go to $RDB_BACKUP_TO${RDB_BACKUP_RECIPIENTS:+, encrypted}"
    else
        echo "To schedule backups, set RDB_BACKUP_TO to a directory or to s3://BUCKET/PREFIX"
    fi
}
