//! The `highwater` program. Its code is a library, so that Cargo compiles it beside the broker
//! instead of after it.

fn main() -> std::process::ExitCode {
    highwater_cli::main()
}
