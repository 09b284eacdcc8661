//! Runs one role of the service, or a demo of all.

fn main() -> std::process::ExitCode {
    near_intents::main()
}
