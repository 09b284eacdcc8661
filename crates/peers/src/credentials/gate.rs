//! [`Gate`]: decides which services a producer, consumer, handler, caller or channel deals with (ADR 75).
//!
//! A gate is a validator in its owner's [`Policy`](crate::tickets::Policy), which caches the
//! verdicts and ends a peer's access when its verdict changes. Gates do not affect any id.

use {
    super::{
        Access, Holder,
        access::SERVER_ANSWER_TIMEOUT,
        permits::{Permit, Question},
    },
    crate::{
        peer::PeerEntry,
        tickets::{Changes, Denial, Expiration, InvalidTicket, Jwt, TicketValidator},
        transport::close::{
            Reason,
            functions::{NotGranted, Unconfirmed},
        },
        util::PeerId,
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::grants::Need,
    std::sync::Arc,
};

const NOT_GRANTED: &str = "not_granted";
pub(super) const UNCONFIRMED: &str = "unconfirmed";

/// The library's own functions, which check their callers and handlers themselves.
const LIBRARY_FUNCTIONS: [&str; 2] = ["mosaik.keepers", "mosaik.inspect"];
const LIBRARY_PREFIXES: [&str; 3] = ["mosaik.clients.", "mosaik.servers.", "mosaik.machines."];

#[derive(Clone, Copy)]
pub enum Side {
    Producer,
    Consumer,
    Handler,
    Caller,
    /// Accepts channels.
    Listener,
    /// Opens a channel.
    Opener,
}

impl Side {
    const fn need(self) -> Need {
        match self {
            Self::Consumer => Need::Read,
            Self::Producer | Self::Caller | Self::Opener => Need::Write,
            Self::Handler | Self::Listener => Need::Work,
        }
    }

    const fn other(self) -> Self {
        match self {
            Self::Producer => Self::Consumer,
            Self::Consumer => Self::Producer,
            Self::Handler => Self::Caller,
            Self::Caller => Self::Handler,
            Self::Listener => Self::Opener,
            Self::Opener => Self::Listener,
        }
    }
}

/// A builder's settings for its gate.
#[derive(Clone, Default)]
pub struct Terms {
    services: Vec<String>,
    /// The name by which grants refer to the id, if that differs from the id's own name.
    pub name: Option<String>,
    pub is_exempt: bool,
}

/// The node that owns a gate.
pub struct Owner<'a> {
    pub node: PeerId,
    pub access: Option<&'a Arc<Access>>,
    /// The guest for which a caller acts.
    pub guest: Option<&'a PeerEntry>,
}

impl Terms {
    pub fn require_service(&mut self, name: &str) {
        self.services.push(name.to_ascii_lowercase());
    }

    /// Builds the gate. `id` is that of the stream, function or channel, without ticket rules.
    pub fn gate(self, side: Side, id: Digest, owner: &Owner<'_>) -> Arc<Gate> {
        let name = self.name.or_else(|| Some(id.name()?.to_string()));
        let name = name.unwrap_or_default();
        let is_library = matches!(side, Side::Handler | Side::Caller)
            && (LIBRARY_FUNCTIONS.contains(&&*name)
                || LIBRARY_PREFIXES
                    .iter()
                    .any(|prefix| name.starts_with(prefix)))
            && Digest::hash(name.as_bytes()) == id;
        if owner.access.is_none() && !self.services.is_empty() {
            error!(
                "a service is required, but this node has no credentials, and so admits no peer"
            );
        }
        let holder = owner.access.and_then(|access| match owner.guest {
            Some(guest) => access.holder_of_guest(guest).ok(),
            None => Some(access.own().holder().clone()),
        });
        Arc::new(Gate {
            node: owner.node,
            access: owner.access.cloned(),
            holder,
            side,
            id,
            name,
            services: self.services,
            is_exempt: self.is_exempt || is_library,
        })
    }
}

pub struct Gate {
    node: PeerId,
    access: Option<Arc<Access>>,
    /// The holder for whom the owner acts.
    holder: Option<Holder>,
    side: Side,
    id: Digest,
    name: String,
    /// The required services. If there are any, only these are admitted, and they need no grant.
    services: Vec<String>,
    is_exempt: bool,
}

impl Gate {
    /// Returns the validators that a peer must satisfy, given the owner's ticket rules for that peer.
    pub fn rules(
        self: &Arc<Self>,
        tickets: &[Arc<dyn TicketValidator>],
    ) -> Vec<Arc<dyn TicketValidator>> {
        let needs_grant = self.access.is_some() && !self.is_exempt && tickets.is_empty();
        let gate = (needs_grant || !self.services.is_empty()).then(|| Arc::clone(self) as _);
        gate.into_iter().chain(tickets.iter().cloned()).collect()
    }

    /// Returns the close code with which to report a denial to the peer, if the denial concerns
    /// grants.
    pub fn code(why: &Denial) -> Option<Reason> {
        match why.label() {
            NOT_GRANTED => Some(NotGranted::REASON),
            UNCONFIRMED => Some(Unconfirmed::REASON),
            _ => None,
        }
    }

    /// Explains the [`code`](Self::code) with which a peer has refused the owner. Returns `None`
    /// for other codes.
    pub fn explain(&self, code: Reason) -> Option<String> {
        if code == Unconfirmed::REASON {
            return Some(
                "no server has confirmed this node's rights to the peer. Start the servers, or give the peer `require_service`."
                    .to_owned(),
            );
        }
        (code == NotGranted::REASON).then(|| match (&self.access, &self.holder) {
            (Some(access), Some(Holder::Service(service))) => access
                .permit_refusal(&self.question(service, self.side))
                .reason(),
            _ => "the peer admits only services that have a grant".to_owned(),
        })
    }

    fn question(&self, service: &str, side: Side) -> Question {
        Question {
            service: service.to_owned(),
            need: side.need(),
            id: self.id,
            name: self.name.clone(),
        }
    }

    fn by_grants(&self, access: &Access, service: &str) -> Result<(), Denial> {
        let question = self.question(service, self.side.other());
        match access.permits.look_up(&question) {
            Permit::Granted => Ok(()),
            Permit::Denied => Err(Denial::whole(
                NOT_GRANTED,
                access.permit_refusal(&question).reason(),
            )),
            // The servers do not answer a node whose own file is invalid.
            Permit::Asked(_) if let Err(why) = access.check_own() => {
                Err(Denial::whole(UNCONFIRMED, why.reason()))
            }
            Permit::Asked(since)
                if since.elapsed() < SERVER_ANSWER_TIMEOUT && access.expects_servers() =>
            {
                Err(Denial::UNDECIDED)
            }
            Permit::Asked(_) => Err(Denial::whole(
                UNCONFIRMED,
                format!(
                    "no server has confirmed the grants of service {service:?} on {:?}. Start the servers, or name that service with `require_service`.",
                    question.target().label()
                ),
            )),
        }
    }

    fn decide(&self, access: &Access, peer: &PeerEntry) -> Result<Expiration, Denial> {
        let presented = access.presented(peer)?;
        let holder = &presented.certificate.holder;
        match holder {
            Holder::Service(service) if self.services.contains(service) => {}
            _ if !self.services.is_empty() => {
                let why = format!("{holder} is not among the required services");
                return Err(Denial::new("service", why));
            }
            Holder::Service(service) if self.holder.as_ref() != Some(holder) => {
                self.by_grants(access, service)?;
            }
            _ => {}
        }
        // Check here that the revocations are known, because the links do not wait for them on a
        // server, in a derived network, or for a guest.
        if *holder != Holder::Server && *peer.id() != self.node {
            access.check_informed()?;
        }
        Ok(Expiration::At(presented.expires))
    }
}

#[doc(hidden)]
impl TicketValidator for Gate {
    fn class(&self) -> Digest {
        Jwt::CLASS
    }

    fn signature(&self) -> Digest {
        self.id
    }

    fn validate(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(&[], peer).map_err(|_| InvalidTicket)
    }

    fn is_builtin(&self) -> bool {
        true
    }

    fn judge(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let Some(access) = &self.access else {
            let why = "a service is required, but this node has no credentials";
            return Err(Denial::fixed("no_credentials", why));
        };
        // Decide even on a node that only reports, so that the servers are asked.
        let verdict = self.decide(access, peer);
        if self.services.is_empty() && !access.enforces_exchanges() {
            return Ok(Expiration::Never);
        }
        verdict
    }

    fn changes(&self) -> Option<Changes> {
        let changes = |access: &Arc<Access>| access.changes.and(&access.permits.changes);
        Some(self.access.as_ref().map_or_else(Changes::never, changes))
    }
}
