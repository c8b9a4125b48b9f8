//! The `dkv` process. See the library beside it.

fn main() -> std::process::ExitCode {
    legacy::end(legacy::dkv::run())
}
