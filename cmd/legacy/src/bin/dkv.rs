//! The entry point of `dkv`, which is implemented in `legacy::dkv`.

fn main() -> std::process::ExitCode {
    legacy::end(legacy::dkv::run())
}
