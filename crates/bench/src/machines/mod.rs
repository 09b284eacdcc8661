//! `mosaik-bench machines`: what a machine costs, and how the example's sequencer gets through faults.

#[path = "../../../../examples/sequencer/chain.rs"]
mod chain;
mod custody;
mod faults;
mod pauses;
mod rates;
mod scaling;
mod simulation;

use {
    crate::{
        end::job::Result,
        fleet::{self, Placement, Program},
    },
    chain::{Command, Transfer},
    mosaik::{Network, keepers::Role},
};

#[derive(clap::Subcommand)]
pub(crate) enum Case {
    /// A client's commands beside its writes to a map, and a member's beside a plain group's
    Rates,
    /// The processor time for a command of a machine with shards, on three servers and on nine
    Scaling,
    /// The pauses of the example's sequencer during faults, an upgrade and replacements
    Faults,
    /// How long a member with a million accounts answers nothing while it saves them
    Pauses,
    /// What timers, replies between shards and a panic cost on three servers
    Custody,
    /// How fast the simulation runs the example's sequencer
    Simulation,
    #[command(hide = true)]
    Server {
        machine: Machine,
        #[command(flatten)]
        placement: Placement,
    },
}

/// The machine of which a server is a member.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Machine {
    Table,
    Sums,
    Books,
    Chain1,
    Chain2,
}

impl Case {
    pub(crate) fn run(self) -> Result<()> {
        let runtime = tokio::runtime::Runtime::new()?;
        match self {
            Self::Rates => runtime.block_on(rates::measure()),
            Self::Scaling => runtime.block_on(scaling::measure()),
            Self::Faults => runtime.block_on(faults::measure()),
            Self::Pauses => runtime.block_on(pauses::measure()),
            Self::Custody => runtime.block_on(custody::measure()),
            Self::Simulation => simulation::measure(),
            Self::Server { machine, placement } => {
                let builder = placement.builder().with_role(Role::Server { copies: 3 });
                let member = async |network: &Network| match machine {
                    Machine::Table => rates::member(network).await,
                    Machine::Sums => scaling::member(network).await,
                    Machine::Books => custody::member(network).await,
                    Machine::Chain1 => faults::member::<1>(network).await,
                    Machine::Chain2 => faults::member::<2>(network).await,
                };
                runtime.block_on(fleet::serve(builder.allow_any_server(), member))
            }
        }
    }
}

/// Returns the command that transfers one unit.
fn transfer(from: String, to: String, nonce: u64) -> Command {
    Command::Submit(Transfer {
        from,
        to,
        amount: 1,
        nonce,
    })
}

/// Returns the program of a server that is a member of the [`Machine`] with this name.
fn program(machine: &str) -> Result<Program> {
    Program::own(&["machines", "server", machine])
}
