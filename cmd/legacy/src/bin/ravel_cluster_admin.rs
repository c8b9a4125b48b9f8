//! The `ravel_cluster_admin` process. See the library beside it.

fn main() -> std::process::ExitCode {
    legacy::end(legacy::ravel::controller::run())
}
