//! A market on a Byzantine group, whose auctioneers need not trust each other.
//!
//! | module | responsibility |
//! |---|---|
//! | `input` | the group's commands |
//! | `machine` | the auction, behind checks of who may send what |
//! | `quotas` | what each sender may cost the auctioneers |
//! | `member` | a node's replica and client, which seals quotes and publications |
//! | `auctioneer` | the role that validates, reads the chain and relays |
//! | `health` | a node's problems, for its log and `mosaik inspect` |
//! | `founding` | the commands that print ids and the charter |
//!
//! The gateway is the same as in other markets, `client::observer` serves the library, and `relayer::shared` has the work on the chain.

mod auctioneer;
mod founding;
mod health;
mod input;
mod machine;
mod member;
mod quotas;
#[cfg(test)]
mod tests;

pub(crate) use {
    auctioneer::run as run_auctioneer,
    founding::Founding,
    health::subject,
    input::answer_id,
    machine::{Guarded, Want},
    member::{Host, Member, join},
};
