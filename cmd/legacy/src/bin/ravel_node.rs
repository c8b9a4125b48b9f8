//! The entry point of `ravel_node`, which is implemented in `legacy::ravel::node`.

fn main() -> std::process::ExitCode {
    legacy::end(legacy::ravel::node::run())
}
