//! A simple ticket validator.

use {
    mosaik::{
        UniqueId,
        discovery::PeerEntry,
        tickets::{Expiration, InvalidTicket, Ticket, TicketClass, TicketValidator},
    },
    std::sync::{Arc, Mutex},
};

/// A validator that always accepts the ticket `b"clerk"`. It accepts any other ticket until
/// the expiration in `others`.
#[derive(Clone)]
pub struct Clerks {
    pub others: Arc<Mutex<Expiration>>,
}

impl Clerks {
    pub const CLASS: &str = "clerk";

    pub fn only() -> Self {
        Self::and_others(Expiration::already_expired())
    }

    pub fn and_others(until: Expiration) -> Self {
        let others = Arc::new(Mutex::new(until));
        Self { others }
    }

    pub fn ticket(text: &[u8]) -> Ticket {
        Ticket::new(TicketClass::from(Self::CLASS), text.to_vec().into())
    }
}

impl TicketValidator for Clerks {
    fn class(&self) -> TicketClass {
        TicketClass::from(Self::CLASS)
    }

    fn signature(&self) -> UniqueId {
        UniqueId::from(Self::CLASS)
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let others = *self.others.lock().expect("nobody panics with it");
        match ticket {
            b"clerk" => Ok(Expiration::Never),
            _ if others.is_expired() => Err(InvalidTicket),
            _ => Ok(others),
        }
    }
}
