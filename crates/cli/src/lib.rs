//! The command-line tool `mosaik`, as a library for programs that have machines of their own.
//!
//! A [`Program`] has the tool's server, with its backups, health checks, metrics and HTTP API, and
//! all its other commands. The clients of such a server need only the crate `mosaik`.
//!
//! | feature | adds | default |
//! |---|---|---|
//! | `tui` | `top`, and the full-screen view of `demo` | yes |
//! | `relay` | `relay` | yes |
//! | `attest` | `attest` and `zone` | no |

// The tool uses only the library's public API, except that `mosaik group` and `mosaik map` use its
// control interface to reach running nodes and data directories. Results go to standard output,
// everything else to standard error.

// The tables and the demo's statistics have parts that only the full-screen views use.
#![cfg_attr(
    not(feature = "tui"),
    allow(dead_code, unused_imports, clippy::drop_non_drop)
)]

mod admission;
mod args;
mod collection;
mod commands;
mod demo;
mod environment;
mod failure;
mod files;
mod health;
mod inspection;
mod io;
#[cfg(all(test, feature = "attest", feature = "relay", feature = "tui"))]
mod manual_tests;
mod names;
mod offsite;
mod process;
mod program;
mod reach;
mod secrets;
mod session;
mod terminal;

pub use program::Program;
#[doc(hidden)]
pub use {admission::Rule, session::redirect_messages};
use {clap::FromArgMatches, commands::Cli, failure::Failure, std::ffi::OsString};

/// Runs the tool for the Python package, and returns its exit code. The first argument is the
/// program's name.
#[doc(hidden)]
pub fn main(arguments: Vec<OsString>) -> u8 {
    start(Program::new(), arguments)
}

fn start(program: Program, arguments: Vec<OsString>) -> u8 {
    #[cfg(target_os = "linux")]
    if std::process::id() == 1 {
        return process::init::run(|| run(program, arguments))
            .unwrap_or_else(|error| Failure::from(error).report());
    }
    run(program, arguments)
}

fn run(program: Program, mut arguments: Vec<OsString>) -> u8 {
    commands::lock::keep_break_as_name(&mut arguments);
    let matches = Cli::definition().try_get_matches_from(arguments);
    let matches = matches.unwrap_or_else(|error| secrets::hide_in_usage(error).exit());
    let cli = Cli::from_arg_matches(&matches);
    let cli = cli.unwrap_or_else(|error| error.format(&mut Cli::definition()).exit());
    session::remember_command(&matches);
    environment::choose(&matches);
    if cli.command.may_run_unattended() {
        io::stderr::never_block();
    }
    session::start_logging(cli.command.draws(), cli.quiet);
    session::warn_odd_keys(&matches);
    if let Err(error) = mosaik::network::environment::check_runtime_dir() {
        let code = Failure::usage(error).report();
        io::stderr::flush();
        return code;
    }
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            return Failure::new(format!("failed to start the runtime: {error}")).report();
        }
    };
    let outcome = runtime.block_on(async {
        session::watch_signals(|| {
            #[cfg(feature = "tui")]
            terminal::restore();
            process::job::kill_all();
        });
        commands::run(cli.command, program).await
    });
    // Do not wait for threads that are blocked on standard input: they cannot be interrupted.
    runtime.shutdown_background();
    let code = match outcome {
        Ok(()) => 0,
        Err(failure) => secrets::hide_in_failure(failure.with_reach(), &matches).report(),
    };
    io::stderr::flush();
    code
}
