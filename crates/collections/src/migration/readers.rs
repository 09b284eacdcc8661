//! [`Readers`]: tells whether a migration shuts nodes out, so that the old content must not stay.

use {
    crate::{CollectionConfig, description::Description},
    mosaik_peers::tickets::TicketValidator,
    mosaik_primitives::Digest,
};

/// What a node needs to read a collection.
pub struct Readers {
    secret: Option<Digest>,
    /// The signatures of the validators.
    tickets: Vec<Digest>,
}

impl Readers {
    /// Returns whether these readers need a secret or a ticket that the `earlier` ones did not.
    pub fn exclude_some_of(&self, earlier: &Self) -> bool {
        self.secret.is_some() && self.secret != earlier.secret
            || !self
                .tickets
                .iter()
                .all(|rule| earlier.tickets.contains(rule))
    }
}

impl CollectionConfig {
    /// Returns whether a migration from a collection with the `old` settings erases that one's
    /// content.
    #[doc(hidden)]
    pub fn excludes_readers_of(&self, old: &Self) -> bool {
        self.readers().exclude_some_of(&old.readers())
    }

    fn readers(&self) -> Readers {
        Readers {
            secret: self.secret_digest(),
            tickets: self
                .tickets
                .iter()
                .map(TicketValidator::signature)
                .collect(),
        }
    }
}

impl Description {
    /// Returns what a node needs to read the described collection.
    pub fn readers(&self) -> Readers {
        Readers {
            secret: self.secret,
            tickets: self.tickets.clone(),
        }
    }
}
