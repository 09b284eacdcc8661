//! The methods of [`Cluster`] for grants, limits and revocations. `granting` is the servers' side.

use {
    super::{
        Cluster, Error, unexpected,
        wire::{Answer, Request},
    },
    mosaik_state::cluster::grants::{self as state, Amount, Change, Grant, Serial},
    serde::{Deserialize, Serialize},
};

/// A cluster's grants, limits and revocations. A service sees only its own grants.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grants {
    /// The grants, by service.
    pub grants: Vec<Grant>,
    /// The limits, by prefix.
    pub limits: Vec<Limit>,
    /// The ids of the revoked credentials.
    pub revoked: Vec<String>,
    /// Whether the server that has answered enforces the grants, instead of only reporting.
    pub are_enforced: bool,
    /// Whether the cluster has been restored or recovered since the latest change that it knows, and so may have lost later ones.
    pub may_be_rolled_back: bool,
}

/// The [limit](Cluster::limit) of a prefix, and its use about a second ago.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Limit {
    /// A prefix followed by `*`, or a name.
    pub prefix: String,
    /// The most objects.
    pub max_objects: Option<u64>,
    /// The size at which writes that add data fail.
    pub max_bytes: Option<u64>,
    /// The number of objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
}

impl Cluster {
    #[mosaik_macros::precompiled]
    async fn change(&self, change: Change) -> Result<(), Error> {
        state::Grants::default()
            .check(&change, 0)
            .map_err(Error::Invalid)?;
        self.request(Request::Change(change)).await.map(drop)
    }

    /// Adds all of these grants, or none. Like the other changes, this takes an admin's [credentials](crate::credentials), and applies within 5 s.
    pub async fn grant(&self, grants: &[Grant]) -> Result<(), Error> {
        self.change(Change::Grant(grants.to_vec())).await
    }

    /// Removes exactly these grants, if they exist. A grant for a prefix may still cover their objects.
    pub async fn revoke(&self, grants: &[Grant]) -> Result<(), Error> {
        self.change(Change::Revoke(grants.to_vec())).await
    }

    /// Limits the number and total size of the objects with a prefix, such as `shop/*`. `None` removes that limit.
    ///
    /// The size is measured once a second, so writers can exceed it by what they write in that time.
    pub async fn limit(
        &self,
        prefix: &str,
        max_objects: Option<u64>,
        max_bytes: Option<u64>,
    ) -> Result<(), Error> {
        let [objects, bytes] = [max_objects, max_bytes].map(|it| it.unwrap_or(u64::MAX));
        self.change(Change::Limit(prefix.to_owned(), Amount { objects, bytes }))
            .await
    }

    /// Shuts the credentials with this [id](crate::credentials::Credentials::id) out of the network for good. Fails if this node or a running server uses them.
    pub async fn revoke_credentials(&self, id: &str) -> Result<(), Error> {
        let id = id.trim();
        let number = u64::from_str_radix(id, 16)
            .ok()
            .filter(|_| id.len() == 16 && !id.starts_with('+'));
        let number = number.ok_or_else(|| {
            Error::Invalid(
                "expected an id of 16 hex digits, as `mosaik credentials inspect` prints it"
                    .to_owned(),
            )
        })?;
        self.change(Change::RevokeCredentials(Serial(number.to_be_bytes())))
            .await
    }

    /// Returns the grants, limits and revocations.
    #[mosaik_macros::precompiled]
    pub async fn grants(&self) -> Result<Grants, Error> {
        match self.request(Request::Grants).await? {
            Answer::Grants(grants) => Ok(grants),
            _ => Err(unexpected()),
        }
    }
}
