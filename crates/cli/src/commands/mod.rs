//! One module per command, each with its arguments and help text.

#[cfg(feature = "attest")]
pub(crate) mod attest;
pub(crate) mod beacon;
pub(crate) mod call;
pub(crate) mod completions;
pub(crate) mod dht;
pub(crate) mod doctor;
pub(crate) mod group;
pub(crate) mod map;
pub(crate) mod peers;
pub(crate) mod publish;
#[cfg(feature = "relay")]
pub(crate) mod relay;
pub(crate) mod serve;
pub(crate) mod subscribe;
pub(crate) mod ticket;

use crate::{args::Command, demo, failure::Failure};

pub(crate) async fn run(command: Command) -> Result<(), Failure> {
    match command {
        Command::Demo(args) => Box::pin(demo::run(args)).await,
        Command::Pub(args) => Box::pin(publish::run(args)).await,
        Command::Sub(args) => Box::pin(subscribe::run(args)).await,
        Command::Peers(args) => Box::pin(peers::run(args)).await,
        Command::Doctor(args) => Box::pin(doctor::run(args)).await,
        Command::Dht(args) => Box::pin(dht::run(args)).await,
        Command::Beacon(args) => Box::pin(beacon::run(args)).await,
        #[cfg(feature = "relay")]
        Command::Relay(args) => Box::pin(relay::run(args)).await,
        Command::Call(args) => Box::pin(call::run(args)).await,
        Command::Serve(args) => Box::pin(serve::run(args)).await,
        Command::Map(command) => Box::pin(map::run(command)).await,
        Command::Group(command) => Box::pin(group::run(command)).await,
        #[cfg(feature = "attest")]
        Command::Attest(command) => attest::run(&command),
        Command::Ticket(command) => ticket::run(&command),
        Command::Completions(args) => completions::run(&args),
    }
}
