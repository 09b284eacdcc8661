//! `mosaik-bench machines`: what a machine costs, and how the example's sequencer gets through faults.

#[path = "../../../../examples/sequencer/chain.rs"]
mod chain;
mod faults;
mod pauses;
mod rates;
mod scaling;
mod servers;
mod simulation;

use crate::end::job::Result;

pub(crate) const COMMAND: &str = "machines";
const USAGE: &str = "usage: mosaik-bench machines rates|scaling|faults|pauses|simulation";

pub(crate) fn main(words: &[String]) -> Result<()> {
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    tokio::runtime::Runtime::new()?.block_on(async {
        match words[..] {
            ["rates"] => rates::measure().await,
            ["scaling"] => scaling::measure().await,
            ["faults"] => faults::measure().await,
            ["pauses"] => pauses::measure().await,
            ["simulation"] => simulation::measure(),
            [servers::CHILD, program, seed, data] => servers::run(program, seed, data).await,
            _ => Err(USAGE.into()),
        }
    })
}
