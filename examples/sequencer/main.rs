//! A sequencer for a chain: the leader seals a block every 200 ms, wallets send transfers, and an
//! indexer gets every block once. The program has all commands of the tool:
//!
//! ```sh
//! sequencer server -n l2 --data-dir data &
//! sequencer machine execute -n l2 l2 '{"Open": "ada"}'
//! sequencer topic sub -n l2 l2.outputs
//! ```
//!
//! `docs/production.md` shows how to secure, upgrade and restore its servers.

mod chain;
#[cfg(test)]
mod tests;

use {
    chain::{Chain, Command},
    mosaik::machines::{Error, Term},
    std::{process::ExitCode, time::Duration},
};

// The next build has `Chain<2>`, which charges a fee once that version is activated.
mosaik::machine!(L2 = Chain<1>, "l2", election_timeout: Duration::from_millis(250));

async fn seal<const VERSION: u32>(term: Term<Chain<VERSION>>) -> Result<(), Error> {
    loop {
        if let Err(refusal) = term.execute(Command::Seal).await? {
            eprintln!("no block was sealed: {refusal:?}");
        }
        term.sleep(Duration::from_millis(200)).await;
    }
}

fn main() -> ExitCode {
    mosaik_cli::Program::new().leading(L2, seal).main()
}
