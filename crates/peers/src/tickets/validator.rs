//! [`TicketValidator`]: decides whether a ticket admits a peer.

use {
    super::{Changes, Denial, Expiration, ask},
    crate::peer::{PeerEntry, TicketClass},
    mosaik_primitives::UniqueId,
    std::sync::Arc,
};

/// The ticket does not admit the peer. Implement [`TicketValidator::judge`] to give a reason.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("Invalid ticket")]
pub struct InvalidTicket;

/// Decides whether tickets of one class admit a peer.
///
/// Validators run on dedicated threads. Each producer, consumer or group validates one peer at a
/// time. If a validator panics or takes more than 2 s, the peer is rejected.
///
/// A result is cached until it expires, the peer's entry changes, or the validator
/// [changes](TicketValidator::changes).
pub trait TicketValidator: Send + Sync + 'static {
    /// The class of tickets this validator reads.
    fn class(&self) -> TicketClass;

    /// Identifies the validator's configuration: two validators with the same signature accept the
    /// same tickets. The signature becomes part of the protected resource's identity.
    fn signature(&self) -> UniqueId;

    /// Decides whether `ticket` admits `peer`, and until when. `ticket` is the data of a ticket of
    /// this class from the peer's discovery entry.
    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket>;

    /// Like [`validate`](TicketValidator::validate), but returns the reason for a rejection. Mosaik
    /// calls this method, which calls `validate` by default.
    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        self.validate(ticket, peer).map_err(Denial::from)
    }

    /// Marks the library's rules for credentials, which never block, and validate a peer's whole
    /// entry even if it has no ticket. Not a stable API.
    #[doc(hidden)]
    fn is_builtin(&self) -> bool {
        false
    }

    /// Returns a notifier that fires when earlier results may be outdated, such as after a key
    /// rotation. All admitted peers are then revalidated. Called once for each producer, consumer
    /// or group that uses the validator.
    ///
    /// The default returns `None`, in which case peers are revalidated every few seconds.
    fn changes(&self) -> Option<Changes> {
        None
    }
}

macro_rules! forward {
    ($($pointer:ident),*) => {$(
        impl<T: TicketValidator + ?Sized> TicketValidator for $pointer<T> {
            fn class(&self) -> TicketClass {
                T::class(self)
            }

            fn signature(&self) -> UniqueId {
                T::signature(self)
            }

            fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
                T::validate(self, ticket, peer)
            }

            fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
                T::judge(self, ticket, peer)
            }

            fn is_builtin(&self) -> bool {
                T::is_builtin(self)
            }

            fn changes(&self) -> Option<Changes> {
                T::changes(self)
            }
        }
    )*};
}

forward!(Arc, Box);

/// Maximum tickets of one class per peer, which bounds the cost of validation.
pub(super) const MAX_TICKETS: usize = 256;

const PANICKED: Denial = Denial::fixed("panicked", "the ticket validator panicked");

/// Returns the latest expiry among the peer's unexpired tickets that the validator accepts.
pub fn judge(validator: &dyn TicketValidator, peer: &PeerEntry) -> Result<Expiration, Denial> {
    if validator.is_builtin() {
        return validator.judge(&[], peer);
    }
    let class = ask("a ticket validator", || validator.class()).ok_or(PANICKED)?;
    if peer.tickets_of(class).nth(MAX_TICKETS).is_some() {
        let why = format!("the peer has more than {MAX_TICKETS} tickets of one class");
        return Err(Denial::new("too_many", why));
    }
    let (mut best, mut denial) = (None, None);
    for ticket in peer.tickets_of(class) {
        let verdict = ask("a ticket validator", || {
            validator.judge(ticket.data(), peer)
        });
        match verdict.unwrap_or(Err(PANICKED)) {
            Ok(until) if until.is_expired() => denial = denial.or(Some(Denial::EXPIRED)),
            Ok(until) => best = best.max(Some(until)),
            Err(why) => denial = denial.or(Some(why)),
        }
    }
    best.ok_or_else(|| denial.unwrap_or(Denial::MISSING))
}

impl PeerEntry {
    /// Returns the latest expiry among the peer's tickets that `validator` accepts. A ticket is
    /// rejected if it has already expired, or if the validator panics.
    pub fn validate_ticket(
        &self,
        validator: &dyn TicketValidator,
    ) -> Result<Expiration, InvalidTicket> {
        judge(validator, self).map_err(|_| InvalidTicket)
    }

    /// Checks that each of `validators` accepts one of the peer's tickets. Returns the earliest
    /// of the resulting expiry times, or `None` if `validators` is empty.
    pub fn validate_tickets(
        &self,
        validators: &[impl AsRef<dyn TicketValidator>],
    ) -> Result<Option<Expiration>, InvalidTicket> {
        let mut earliest = None;
        for validator in validators {
            let expiration = self.validate_ticket(validator.as_ref())?;
            earliest = Some(earliest.map_or(expiration, |end| expiration.min(end)));
        }
        Ok(earliest)
    }
}
