//! The tickets that auctioneers require of users and solvers. The rules are part of no id.

use {
    crate::{Failure, calls::Party, file},
    mosaik::{
        Network,
        discovery::PeerEntry,
        tickets::{Jwt, KeySet, TicketValidator, Unreadable, revocations_from_file},
    },
    serde::Deserialize,
    std::path::{Path, PathBuf},
};

/// The most JWTs of one caller that are checked, because each costs a signature check.
const MAX_TICKETS: usize = 8;

/// The section `tickets` of a market's file.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rules {
    users: Option<Rule>,
    solvers: Option<Rule>,
    /// In a Byzantine market, these holders have quotas of their own. Nobody needs a ticket.
    pub(crate) gateways: Option<Rule>,
    /// The base of relative paths.
    #[serde(skip)]
    pub(crate) directory: PathBuf,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rule {
    keys: PathBuf,
    issuer: Option<String>,
    audience: Option<String>,
    revocations: Option<PathBuf>,
}

pub(crate) struct Validators {
    pub(crate) users: Option<Jwt>,
    pub(crate) solvers: Option<Jwt>,
}

impl Rules {
    pub(crate) const fn requires_any(&self) -> bool {
        self.users.is_some() || self.solvers.is_some()
    }

    pub(crate) fn load(&self, network: &Network) -> Result<Validators, Failure> {
        let load = |rule: &Rule| rule.load(network, &self.directory);
        Ok(Validators {
            users: self.users.as_ref().map(load).transpose()?,
            solvers: self.solvers.as_ref().map(load).transpose()?,
        })
    }
}

impl Rule {
    pub(crate) fn load(&self, network: &Network, directory: &Path) -> Result<Jwt, Failure> {
        let path = directory.join(&self.keys);
        let keys = KeySet::new("market", &file::read("the ticket keys", &path)?);
        let keys = keys.map_err(|why| file::problem("the ticket keys", &path, why))?;
        let mut validator = Jwt::with_jwks(keys);
        validator = self.issuer.iter().fold(validator, Jwt::allow_issuer);
        validator = self.audience.iter().fold(validator, Jwt::allow_audience);
        if let Some(name) = &self.revocations {
            let path = directory.join(name);
            // A mistyped path would otherwise start an auctioneer that refuses everybody.
            file::read("the revocations", &path)?;
            validator = validator.with_revocations(revocations_from_file(
                network,
                path,
                Unreadable::RefuseAll,
            )?);
        }
        Ok(validator)
    }
}

impl Validators {
    /// Returns why `peer` may not act as `party`.
    pub(crate) fn admit(&self, party: Party, peer: &PeerEntry) -> Result<(), String> {
        let (validator, name) = match party {
            Party::User => (&self.users, "users"),
            Party::Solver => (&self.solvers, "solvers"),
        };
        let Some(validator) = validator else {
            return Ok(());
        };
        let mut cause = "this node presents none".to_owned();
        for ticket in peer.tickets_of(Jwt::CLASS).take(MAX_TICKETS) {
            match validator.judge(ticket.data(), peer) {
                Ok(_) => return Ok(()),
                Err(why) => cause = why.to_string(),
            }
        }
        Err(format!(
            "the market requires a ticket of its {name}: {cause}"
        ))
    }
}
