//! The ticket rules that a credentials file implies. They do not affect any id.

use {
    super::{Access, Holder, Refused},
    crate::{
        peer::PeerEntry,
        tickets::{
            Changes, ChronoDuration, Denial, Expiration, InvalidTicket, Jwt, TicketValidator,
        },
    },
    mosaik_primitives::Digest,
    std::sync::Arc,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Required {
    /// The rule for the network.
    Member,
    /// The rule for every protocol but discovery, which a starting node needs to find the servers
    /// and their revocations.
    Informed,
    /// The rule for keepers.
    Server,
    /// The rule for inspection, which also holds on a node that only reports.
    Operator,
}

struct Rule(Arc<Access>, Required);

impl Access {
    pub fn validator(self: &Arc<Self>, required: Required) -> Arc<dyn TicketValidator> {
        Arc::new(Rule(Arc::clone(self), required))
    }
}

impl TicketValidator for Rule {
    fn class(&self) -> Digest {
        Jwt::CLASS
    }

    fn signature(&self) -> Digest {
        Digest::hash(b"mosaik credentials").derive([self.1 as u8])
    }

    fn validate(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(&[], peer).map_err(|_| InvalidTicket)
    }

    fn is_builtin(&self) -> bool {
        true
    }

    fn judge(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let (Self(access, required), presented) = (self, self.0.presented(peer));
        if *required == Required::Informed {
            // A server is exempt. It checks each request against confirmed grants, and must stay
            // open to inspection without them.
            let may_be_revoked = !access.is_keeper()
                && !presented.is_ok_and(|ticket| ticket.certificate.holder == Holder::Server);
            if may_be_revoked {
                access.check_informed()?;
            }
            return Ok(Expiration::Never);
        }
        if *required == Required::Member {
            access.record_verdict(peer, presented.as_deref());
        }
        let verdict = presented.and_then(|ticket| match (required, &ticket.certificate.holder) {
            (Required::Member, _) | (_, Holder::Server) => Ok(Expiration::At(ticket.expires)),
            (Required::Operator, Holder::Admin(_)) => match access.check_issued(&ticket) {
                Ok(()) => Ok(Expiration::At(ticket.expires)),
                Err(why) => Err(Denial::new("restored", why.to_string())),
            },
            (_, holder) => Err(Denial::new(
                "holder",
                format!("it has only the credentials of {holder}"),
            )),
        });
        match verdict {
            Err(why)
                if *required != Required::Operator
                    && access.refuse(Refused::stranger(peer, &why)).is_ok() =>
            {
                // Admit the peer only briefly, so that revalidation renews the finding for as long
                // as the peer stays.
                Ok(Expiration::after(ChronoDuration::minutes(1)))
            }
            verdict => verdict,
        }
    }

    fn changes(&self) -> Option<Changes> {
        Some(self.0.changes.clone())
    }
}
