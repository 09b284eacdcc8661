//! The command-line tool; see `mosaik --help`.

fn main() -> std::process::ExitCode {
    mosaik_cli::main(std::env::args_os().collect()).into()
}
