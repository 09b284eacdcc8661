//! The data that a peer publishes about itself: its signed entry and the tickets in it.
//!
//! Validating tickets is left to `tickets`, and distributing entries to `discovery`.
//!
//! `entry.rs`, `signed.rs`, `version.rs` and `ticket.rs` belong to this layer, but `discovery` and
//! `tickets` declare them as modules. Default stream and function ids are hashes of type names, which
//! include the module path, so a serializable public type must keep its path. These files import
//! from `crate::peer`, never from `super`.

pub(crate) mod consumed;
mod error;
mod info;
mod life;
mod location;
pub(crate) mod membership;
pub(crate) mod names;
mod short;
pub(crate) mod signature;

pub(crate) use {
    crate::discovery::version,
    life::Life,
    membership::{Difference, Membership},
};
pub use {
    crate::{
        discovery::{entry::PeerEntry, signed::SignedPeerEntry, version::PeerEntryVersion},
        tickets::ticket::{Ticket, TicketClass},
    },
    error::Error,
    info::PeerInfo,
    location::{InvalidLocation, Location},
};

#[cfg(test)]
mod tests {
    use {super::*, core::any::type_name};

    #[test]
    fn type_names_that_ids_are_derived_from_do_not_change() {
        assert_eq!(
            type_name::<PeerEntry>(),
            "mosaik::discovery::entry::PeerEntry"
        );
        assert_eq!(
            type_name::<SignedPeerEntry>(),
            "mosaik::discovery::signed::SignedPeerEntry"
        );
        assert_eq!(
            type_name::<PeerEntryVersion>(),
            "mosaik::discovery::version::PeerEntryVersion"
        );
        assert_eq!(type_name::<Ticket>(), "mosaik::tickets::ticket::Ticket");
    }
}
