//! The discovery catalog: which peers are in the network, and the latest entry of each.
//!
//! [`Catalog`] is a pure state machine. A driver turns sockets, clocks and the program's calls into
//! [`Input`]s and executes the [`Output`]s. [`Authority`] hides keys and the format of entries.
//!
//! How it works:
//! - **Entries** are signed bytes with a [`Version`]. The newest version wins, and replays have no
//!   effect. A peer that departs leaves a tombstone; their number is bounded. [`Refusal`] lists the
//!   reasons for which something is refused.
//! - **Changes** are broadcast. An entry that does not fit into a gossip message is announced by
//!   its digest, and peers pull it. Between changes, each node signs a small [`Announcement`] in
//!   every interval.
//! - **Anti-entropy**: connected peers compare fingerprints of key ranges and exchange only what
//!   differs (range-based set reconciliation: Meyer, SRDS 2023). If their catalogs are equal, this
//!   costs one message. The same message contains one byte per peer for the age of its latest
//!   announcement, so announcements spread through these exchanges, and each node receives each of
//!   them once.
//! - **Failure detection**: every node probes its successor on each of three hash rings (the
//!   expander graph of Rapid, USENIX ATC 2018). If a peer does not answer, the node signs a
//!   [`Suspicion`]. A newer announcement of the suspect refutes it (SWIM, DSN 2002); otherwise the
//!   peer counts as departed. A suspicion that names a newer version or incarnation than is known
//!   is held until the suspect's own signed statement confirms that it exists.
//! - **Idle peers**, which offer and use nothing, are probed only when their connection falls silent.
//!   Among them, comparisons are rarer too (ADR 37).
//! - **Partial views**: in a network of more than `Limits::crowd_above` nodes, these mechanisms run
//!   among peers that share a [`Topic`]. See the `crowd` module.
//! - **Versions and dates are separate.** A version only orders the entries of one peer. It may be
//!   ahead of every clock, because a peer whose clock was set back goes on from the highest version
//!   that it has signed. Only the date decides whether something is too old or from the future.
//!
//! Sockets, clocks, randomness and the content of entries are left to the driver. So are entries
//! that a program inserts by hand without a signature.

mod clocks;
mod compare;
mod crowd;
mod detector;
mod false_alarms;
mod fingerprint;
mod idle;
mod io;
mod machine;
mod message;
mod pulls;
mod receive;
mod rings;
mod rtt;
mod scope;
mod store;
mod sync;
mod transfer;
mod types;
mod unproven;

pub use {
    io::{
        Config, ConfigError, Counters, Departure, EntryFault, Event, Input, LinkLoss, Output,
        Outputs, Refusal,
    },
    machine::Catalog,
    message::{
        AgeWindow, Carried, CompactAnnouncement, Dated, Gossip, Item, KeyPrefix, Message, Range,
        RangeContent, Request,
    },
    rtt::Rtt,
    types::{
        Announcement, Authority, Farewell, Head, NodeKey, Record, Signature, Suspicion, Topic,
        Version,
    },
};
