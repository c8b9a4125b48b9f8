//! Recognizes etcd's flags and variables, and points to the page that maps them to our settings.

/// Where the mapping is.
pub(crate) const SEE_GUIDE: &str = "see \"Flags and variables\" in docs/guides/etcd.md, which the \
    package installs below /usr/share/doc/rdb";

/// etcd's common flags. Those that end in a dash stand for all that start so.
const FLAGS: [&str; 32] = [
    "advertise-client-urls",
    "auth-token",
    "auto-compaction-",
    "auto-tls",
    "cert-file",
    "cipher-suites",
    "client-cert-auth",
    "client-crl-file",
    "config-file",
    "data-dir",
    "discovery",
    "election-timeout",
    "enable-",
    "experimental-",
    "force-new-cluster",
    "heartbeat-interval",
    "initial-",
    "key-file",
    "listen-",
    "log-outputs",
    "logger",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "metrics",
    "name",
    "quota-backend-bytes",
    "snapshot-count",
    "trusted-ca-file",
    "wal-dir",
    "watch-progress-notify-interval",
];

/// Whether this is one of etcd's flags, with any number of dashes and with or without its value.
pub(crate) fn is_flag(argument: &str) -> bool {
    let name = argument.trim_start_matches('-');
    let name = name.split_once('=').map_or(name, |(name, _)| name);
    // The flags for TLS exist for peers too.
    let name = name.strip_prefix("peer-").unwrap_or(name);
    FLAGS.iter().any(|flag| name == *flag || (flag.ends_with('-') && name.starts_with(flag)))
}

/// Whether this environment variable sets one of etcd's flags.
pub(super) fn is_variable(name: &str) -> bool {
    name.strip_prefix("ETCD_").is_some_and(|name| is_flag(&name.to_lowercase().replace('_', "-")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::setting;

    #[test]
    fn flags_of_etcd_are_recognized_and_none_of_ours() {
        let flags = ["--name", "-data-dir=/etcd", "--listen-peer-urls", "--peer-cert-file"];
        assert!(flags.into_iter().all(is_flag));

        let mut ours = setting::ALL.iter().map(setting::Setting::flag);
        assert_eq!(ours.find(|flag| is_flag(flag)), None);
    }

    #[test]
    fn the_variables_of_a_kubernetes_service_named_etcd_are_not_flags() {
        assert!(is_variable("ETCD_INITIAL_CLUSTER"));
        assert!(!is_variable("ETCD_SERVICE_HOST") && !is_variable("ETCD_PORT"));
    }
}
