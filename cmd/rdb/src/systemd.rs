//! Tells systemd that a service has started, so that `systemctl start` fails until then.

/// Reports the start, if a unit with `Type=notify` has started this process.
///
/// Nothing that takes long may precede this, such as a quorum or a check of the data: systemd
/// would end the process at its timeout, and other units would wait meanwhile.
pub(crate) fn report_start() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = platform::current::notify(&socket, "READY=1\n") {
        tracing::warn!(%error, "cannot notify systemd");
    }
}
