//! The command-line tool; see `mosaik --help`.

fn main() -> std::process::ExitCode {
    mosaik_cli::Program::new().main()
}
