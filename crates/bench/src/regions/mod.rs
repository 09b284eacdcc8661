//! `mosaik-bench regions`: groups, calls and bulk data across a long link.
//!
//! Each node is a process of its own that uses the public API and default settings. This process
//! carries the link's packets, gives the nodes their [`orders`] and prints the figures.

mod arguments;
mod cases;
mod incidents;
mod load;
mod node;
mod orders;
mod world;

use {arguments::Arguments, std::process::ExitCode};

pub(crate) const COMMAND: &str = "regions";

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(crate) fn main(words: impl Iterator<Item = String>) -> ExitCode {
    let mut words = words.peekable();
    let outcome = if words.next_if_eq(node::COMMAND).is_some() {
        node::main(words)
    } else {
        match Arguments::parse(words) {
            Ok(arguments) => cases::run(&arguments),
            Err(error) => {
                eprintln!("{error}\n\n{}", arguments::USAGE);
                return ExitCode::from(2);
            }
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
