//! The entry point of `ravel_cluster_admin`, which is implemented in `legacy::ravel::controller`.

fn main() -> std::process::ExitCode {
    legacy::end(legacy::ravel::controller::run())
}
