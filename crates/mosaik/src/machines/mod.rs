//! Machines: a program's own replicated state, with versions, shards, timers and outputs.
//!
//! The program implements [`Machine`] for a serde type, and names it with
//! [`machine!`](crate::machine). Each [`Member`] holds a replica. A [`Client`] executes commands
//! and queries without one, and [`Outputs`] follows what the commands emit. A later build raises
//! [`Machine::VERSION`], replaces the members one by one, and [activates](Client::activate) its
//! rules. A machine can run as several [shards](Config::with_shards), which [call](Context::call)
//! each other, and it can set [timers](Context::at). State that outgrows memory goes into [`Table`]s.
//! Servers keep a [`History`] of the commands, and a [`Migration`] can change any type.
//!
//! ```
//! use mosaik::machines::{Context, Machine};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl Machine for Sum {
//!     type Command = u64;
//!     type Outcome = u64;
//!     type Query = ();
//!     type Answer = u64;
//!     type Output = ();
//!
//!     fn apply(&mut self, number: u64, _: &mut Context<'_, Self>) -> u64 {
//!         self.0 = self.0.saturating_add(number);
//!         self.0
//!     }
//!
//!     fn query(&self, (): ()) -> u64 {
//!         self.0
//!     }
//! }
//!
//! mosaik::machine!(Total = Sum, "total");
//!
#![doc = mosaik_peers::util::example!(two_nodes)]
//! let _member = Total::member(network)?;
//! let total = Total::client(other);
//! assert_eq!(total.execute(2).id("first").await?, 2);
//! // A command with a known id is not applied again.
//! assert_eq!(total.execute(2).id("first").await?, 2);
//! assert_eq!(total.query(()).await?, 2);
//! # Ok(()) }
//! ```
//!
//! With the feature `simulation`, the module `simulation` tests a machine under faults, in virtual
//! time. [`groups`](crate::groups) has the lower interface, on which machines are built.

mod client;
mod config;
mod declaration;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod member;
mod raw;
mod wire;

#[cfg(feature = "simulation")]
pub use mosaik_machines::simulation;
pub use {
    client::{Client, ClientOf, Execute, Export, History, Outputs, Recorded},
    config::Config,
    declaration::Declaration,
    member::Member,
    mosaik_machines::{
        AsKey, Cause, Context, Cursor, Error, InvalidPosition, Key, KeyReader, KeyWriter,
        MAX_OUTPUT_BYTES, Machine, Migration, OutputTooLarge, Position, Range, RowTooLarge, Since,
        Skipped, Stopped, Table, Tables, Term, Types,
    },
};

/// For the tool's backups and restores, and no part of the public API.
#[doc(hidden)]
pub mod archive {
    pub use {
        super::member::{
            history::Source,
            stored::{Loaded, Stored, StoredShard},
        },
        mosaik_machines::{Build, Head, Shard, Step, cut, first_unmatched},
    };
}

/// The largest encoded size of a command or a query.
pub const MAX_COMMAND_BYTES: usize = mosaik_machines::MAX_COMMAND_BYTES;
