//! An atomic operation over two services: a swap of euros for dollars between two independent
//! ledgers, by a two-phase commit whose coordinator is a third deployment.
//!
//! 1. The user names the swap and sends it to the coordinator, which logs it.
//! 2. The coordinator asks each ledger to *prepare*. The ledger logs a hold on the money and votes.
//! 3. The coordinator logs its decision: commit if both voted yes, otherwise abort.
//! 4. It tells each ledger to *release* the hold accordingly, logs the end, and answers the user.
//!
//! Every message can be repeated, so any party can be killed at any point. The price is that money
//! stays held while the coordinator is down. Readers can also see one ledger's part before the
//! other's.
//!
//! The ids of finished swaps are kept for ever, and so are the logs; `durable-restart.rs` shows how
//! snapshots shorten a log.
//!
//! Start with `services`, then read `ledger` and `coordinator`. Without arguments, the program runs
//! the `demo`. `tests/swap.rs` kills each party at each step.

mod coordinator;
mod demo;
mod ledger;
mod party;
#[path = "../processes.rs"]
mod processes;
mod services;
mod user;

use {
    party::{Failure, Party},
    std::{env, io, process, thread, time::Duration},
    tokio::sync::mpsc,
};

const USAGE: &str =
    "usage: atomic-swap [DIRECTORY <euros | dollars | coordinator VOTE_TIMEOUT_MS | user>]";

/// Returns the lines of standard input, and exits at its end. The input is a pipe from the parent
/// process, so a party never outlives its parent.
fn input() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(64);
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if let Err(error) = sender.try_send(line) {
                eprintln!("an order was dropped: {error}");
            }
        }
        process::exit(0);
    });
    receiver
}

#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Failure> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    let [directory, role @ ..] = &arguments[..] else {
        return demo::run().await;
    };
    let orders = input();
    let start = |role| Party::start(directory.as_ref(), role);
    match *role {
        ["euros"] => ledger::serve(start("euros").await?, 0).await,
        ["dollars"] => ledger::serve(start("dollars").await?, 1).await,
        ["coordinator", vote_timeout_ms] => {
            let vote_timeout = Duration::from_millis(vote_timeout_ms.parse().map_err(|_| USAGE)?);
            coordinator::serve(start("coordinator").await?, vote_timeout).await
        }
        ["user"] => user::run(start("user").await?, orders).await,
        _ => Err(USAGE.into()),
    }
}
