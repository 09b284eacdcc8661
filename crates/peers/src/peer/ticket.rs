//! [`Ticket`]: a credential that mosaik transports but does not interpret.

use {
    bytes::Bytes,
    core::fmt,
    mosaik_primitives::{Digest, UniqueId},
    serde::{Deserialize, Serialize},
};

/// Identifies a ticket's format and purpose. A validator sees only tickets of its own class.
pub type TicketClass = UniqueId;

/// An opaque credential of one class.
///
/// A ticket is published in the peer's discovery entry, where everyone in the network can read it.
/// So it must not be a secret in itself, but prove something about its bearer, for example by a
/// signature over the peer id. Its size counts towards `Limits::entry_bytes`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// What kind of ticket this is.
    pub class: TicketClass,
    /// The credential itself, in a format that only validators of the class understand.
    pub data: Bytes,
}

impl Ticket {
    /// Creates a ticket of `class` that carries `data`.
    pub const fn new(class: TicketClass, data: Bytes) -> Self {
        Self { class, data }
    }

    /// Returns the ticket's id, which is `class.derive(data)`.
    pub fn id(&self) -> UniqueId {
        Digest::derive(&self.class, &self.data)
    }

    /// The opaque bytes.
    pub fn data(&self) -> &[u8] {
        &self.data
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Ticket({}, class {}, {} bytes)",
            self.id(),
            self.class,
            self.data.len()
        )
    }
}

/// Leaves the bytes out: they are a credential, and may be long.
impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_covers_class_and_data() {
        let ticket = Ticket::new(Digest::from("a"), Bytes::from_static(b"data"));
        assert_eq!(ticket.id(), Digest::from("a").derive(b"data"));
        let of_other_class = Ticket {
            class: Digest::from("b"),
            ..ticket.clone()
        };
        let of_other_data = Ticket {
            data: Bytes::from_static(b"datum"),
            ..ticket.clone()
        };
        assert_ne!(ticket.id(), of_other_class.id());
        assert_ne!(ticket.id(), of_other_data.id());
    }

    #[test]
    fn display_and_debug_hide_the_data() {
        let ticket = Ticket::new(Digest::from("a"), Bytes::from_static(b"credential"));
        assert!(!format!("{ticket} {ticket:?}").contains("credential"));
    }

    #[test]
    fn encoding_round_trips() {
        let ticket = Ticket::new(Digest::from("a"), Bytes::from(vec![7; 300]));
        let bytes = postcard::to_stdvec(&ticket).unwrap();
        assert_eq!(postcard::from_bytes::<Ticket>(&bytes).unwrap(), ticket);
        let json = serde_json::to_string(&ticket).unwrap();
        assert_eq!(serde_json::from_str::<Ticket>(&json).unwrap(), ticket);
    }
}
