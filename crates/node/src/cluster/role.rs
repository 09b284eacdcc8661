//! [`Role`], how nodes advertise it, and which nodes count as keepers.

use {
    core::{fmt, str::FromStr, time::Duration},
    mosaik_peers::{
        credentials::{Access, Required},
        discovery::{PeerEntry, Validators},
        tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
        util::PeerId,
    },
    mosaik_primitives::Digest,
    std::{collections::BTreeSet, sync::Arc},
};

pub(super) use mosaik_state::cluster::registry::MAX_KEEPERS;

/// A node's part in all of its groups and collections. Parses from `client`, `server:3`, `keeper:3`
/// and `adopting:3`.
///
/// Under a role, `min_voters` and `max_voters` have no effect, although they remain part of ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// Reads and writes, but founds no group and gains no vote. A vote from before the node took
    /// this role lasts until all keepers vote.
    Client,
    /// Votes in every group that the node opens. Needs a data directory. Only an operator replaces
    /// such a node.
    Keeper {
        /// The number of keepers, from 1 to 15. All of them must be present at the first start.
        of: u32,
    },
    /// A keeper that takes over existing groups and founds none, for as long as data may exist on
    /// nodes that have no role yet.
    Adopting {
        /// The number of keepers.
        of: u32,
    },
    /// A keeper in a cluster that repairs itself. Servers beyond `copies` are spares, and take the
    /// votes of those that are missing, stopping or retired.
    ///
    /// Beyond one machine, the node needs a [rule for
    /// keepers](crate::NetworkBuilder::require_keeper_ticket), or
    /// [`allow_any_server`](crate::NetworkBuilder::allow_any_server).
    Server {
        /// The number of servers that vote, from 1 to 15. The first start needs exactly that many.
        copies: u32,
    },
}

/// Why a role is invalid, or why a node cannot play it at present.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RoleError(#[doc(hidden)] pub String);

fn advert_class() -> Digest {
    Digest::hash(b"mosaik.role")
}

impl Role {
    /// Returns the N of `server:N`.
    pub(super) const fn copies(self) -> Option<u32> {
        match self {
            Self::Server { copies } => Some(copies),
            _ => None,
        }
    }

    /// Returns the declared number of keepers, or `None` for a client.
    pub(super) const fn keepers(self) -> Option<u32> {
        match self {
            Self::Client => None,
            Self::Keeper { of } | Self::Adopting { of } | Self::Server { copies: of } => Some(of),
        }
    }

    fn validate(self) -> Result<Self, RoleError> {
        match self.keepers() {
            None | Some(1..=MAX_KEEPERS) => Ok(self),
            Some(of) => Err(RoleError(format!(
                "the number of keepers must be 1 to {MAX_KEEPERS}, not {of}"
            ))),
        }
    }

    /// Returns the ticket that advertises this role to peers. Any node can make one, so it proves
    /// nothing.
    pub(super) fn advert(self) -> Ticket {
        Ticket::new(advert_class(), self.to_string().into())
    }

    pub(crate) fn advertised_by(peer: &PeerEntry) -> Option<Self> {
        let advert = peer.tickets_of(advert_class()).next()?;
        str::from_utf8(advert.data()).ok()?.parse().ok()
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client => f.write_str("client"),
            Self::Keeper { of } => write!(f, "keeper:{of}"),
            Self::Adopting { of } => write!(f, "adopting:{of}"),
            Self::Server { copies } => write!(f, "server:{copies}"),
        }
    }
}

impl FromStr for Role {
    type Err = RoleError;

    fn from_str(text: &str) -> Result<Self, RoleError> {
        let text = text.trim().to_ascii_lowercase();
        match text
            .split_once(':')
            .map(|(name, of)| (name.trim(), of.trim().parse()))
        {
            None if text == "client" => Ok(Self::Client),
            Some(("server", Ok(copies))) => Self::Server { copies }.validate(),
            Some(("keeper", Ok(of))) => Self::Keeper { of }.validate(),
            Some(("adopting", Ok(of))) => Self::Adopting { of }.validate(),
            _ => Err(RoleError(
                "expected client, keeper:N or adopting:N, where N is the number of keepers, or server:N for servers that replace each other".into(),
            )),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) role: Option<Role>,
    pub(crate) validators: Validators,
    pub(crate) cluster: Option<super::ClusterId>,
    pub(crate) pinned: Option<BTreeSet<PeerId>>,
    pub(crate) access: Option<Arc<Access>>,
    /// Whether this process has made up the network's name, so that there are no other keepers to
    /// wait for.
    pub(crate) is_first: bool,
    pub(crate) is_new_cluster: bool,
    pub(crate) offsite: Option<tokio::sync::watch::Receiver<super::offsite::Offsite>>,
    pub(crate) allows_any_server: bool,
    pub(crate) leader_location: Option<mosaik_peers::discovery::Location>,
    pub(crate) replace_after: Option<Duration>,
}

impl Settings {
    /// Checks that the role and the other settings fit together. `is_gated` means that the network
    /// requires tickets.
    pub(crate) fn validate(&self, has_data_dir: bool, is_gated: bool) -> Result<(), RoleError> {
        let has_rule = self.has_rule();
        let why = match self.role.map(Role::validate).transpose()? {
            None if has_rule => {
                "a rule for keepers has no effect without a role (`with_role`, --role)"
            }
            Some(role) if role != Role::Client && !has_data_dir => {
                "a keeper needs a data directory (`with_data_dir`, --data-dir)"
            }
            Some(_) if is_gated && !has_rule => {
                "the network requires tickets, so say which nodes may be keepers \
                 (`require_keeper_ticket` or `with_keeper_ids`; --require-keeper-ticket or --keeper-id)"
            }
            None | Some(Role::Client) if self.is_new_cluster => {
                "`new_cluster` has no effect without the role server:N or keeper:N"
            }
            None | Some(Role::Client) if self.leader_location.is_some() => {
                "`with_leader_location` has no effect without the role server:N or keeper:N"
            }
            _ => return Ok(()),
        };
        Err(RoleError(why.to_owned()))
    }

    /// Checks the settings of `server:N`. `is_exposed` means that nodes on other machines can reach
    /// this one, and need no network key.
    pub(crate) fn validate_repairs(&self, is_exposed: bool) -> Result<(), RoleError> {
        let why = match (self.role.and_then(Role::copies), self.replace_after) {
            (None, Some(_)) => {
                "`with_replace_after` (--replace-after) has no effect without the role server:N"
            }
            (_, Some(time)) if time < Duration::from_secs(1) => {
                "`with_replace_after` (--replace-after) must be at least one second"
            }
            (Some(_), _) if is_exposed && !self.has_rule() && !self.allows_any_server => {
                "under server:N, any node that reaches this one could gain a vote. Give the network a key (`mosaik key create`), say which nodes may be servers \
                 (--credentials that are enforced, --require-keeper-ticket or --keeper-id), stay on this machine (--preset local), \
                 or trust the whole network (--open, `allow_any_server`)"
            }
            _ => return Ok(()),
        };
        Err(RoleError(why.to_owned()))
    }

    /// Returns the validators that a keeper must satisfy.
    pub(super) fn rules(&self) -> Vec<Arc<dyn TicketValidator>> {
        let mut rules = self.validators.0.clone();
        rules.extend(
            self.access
                .as_ref()
                .map(|access| access.validator(Required::Server)),
        );
        rules.extend(self.pinned.clone().map(|ids| Arc::new(Pinned(ids)) as _));
        rules
    }

    /// Returns whether only certain nodes count as keepers. Credentials ensure that only if they
    /// are enforced.
    pub(super) fn has_rule(&self) -> bool {
        !self.validators.0.is_empty()
            || self.pinned.is_some()
            || self.access.as_ref().is_some_and(|access| access.enforces())
    }
}

/// Accepts the adverts of certain nodes.
struct Pinned(BTreeSet<PeerId>);

impl TicketValidator for Pinned {
    fn class(&self) -> Digest {
        advert_class()
    }

    fn signature(&self) -> Digest {
        self.0
            .iter()
            .fold(advert_class(), |all, id| all.derive(id.as_bytes()))
    }

    fn validate(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.0
            .get(peer.id())
            .map(|_| Expiration::Never)
            .ok_or(InvalidTicket)
    }
}
