//! The hooks for `mosaik-http` (ADR 56), some of which the tool and the Python package use too. Nothing here is stable.
//!
//! `Network::acting_for` gives handles a caller's rights in place of the node's. The `detach` methods of jobs, claims and
//! guards turn a lease into data, which the `settle` methods of any node's handles take.

mod admission;
mod rivals;

pub use {
    admission::{admit_guest, enforces_credentials, record_refusal},
    mosaik_state::cluster::grants::check_service,
    rivals::Rivals,
};

pub use {
    mosaik_collections::{
        claims::detached::QueueLease,
        remote::pages::{Page, Piece, Pieces},
        types::lock::LockLease,
    },
    mosaik_groups::naming::MACHINE_PREFIX,
    mosaik_peers::{
        credentials::token::TokenInfo,
        util::{
            leases::{Action, LeaseId},
            logged::AlreadyLogged,
            texts::{MissingType, Rejection, is_denial, is_stranded, is_unanswered},
        },
    },
    mosaik_topics::client::{detached::TopicLease, reader::Location},
};
