//! The `ravel_node` process. See the library beside it.

fn main() -> std::process::ExitCode {
    legacy::end(legacy::ravel::node::run())
}
