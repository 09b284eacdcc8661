//! The methods of [`Cluster`] for grants, limits and revocations. `granting` is the servers' side.

use {
    super::{
        Cluster, Error, unexpected,
        wire::{Answer, Request},
    },
    mosaik_peers::credentials::token::TokenInfo,
    mosaik_primitives::Digest,
    mosaik_state::cluster::grants::{self as state, Amount, Change, Grant, MAX_REVOKED, Serial},
    serde::{Deserialize, Serialize},
};

/// The most revocations that never expire. The rest of the table is for those of credentials files.
const MAX_LASTING: usize = MAX_REVOKED / 2;

/// A cluster's grants, limits and revocations. A service sees only its own grants.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grants {
    /// The grants, by service.
    pub grants: Vec<Grant>,
    /// The limits, by prefix.
    pub limits: Vec<Limit>,
    /// The ids of the revoked credentials. A token's entry begins with the first 12 digits of its
    /// id.
    pub revoked: Vec<String>,
    /// Whether the server that has answered enforces the grants, instead of only reporting.
    pub are_enforced: bool,
    /// Whether the cluster has been restored or recovered and so may have lost changes. See
    /// [`Cluster::confirm_grants`].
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

    /// Adds all of these grants, or none. Like the other changes, this takes an admin's
    /// [credentials](mosaik_peers::credentials), and applies within 5 s.
    pub async fn grant(&self, grants: &[Grant]) -> Result<(), Error> {
        self.change(Change::Grant(grants.to_vec())).await
    }

    /// Removes exactly these grants, if they exist. A grant for a prefix may still cover their
    /// objects.
    pub async fn revoke(&self, grants: &[Grant]) -> Result<(), Error> {
        self.change(Change::Revoke(grants.to_vec())).await
    }

    /// Limits the number and total size of the objects with a prefix, such as `shop/*`. `None`
    /// removes that limit.
    ///
    /// The size is measured once a second, so writers can exceed it by what they write in that
    /// time.
    pub async fn limit(
        &self,
        prefix: &str,
        max_objects: Option<u64>,
        max_bytes: Option<u64>,
    ) -> Result<(), Error> {
        let [objects, bytes] = [max_objects, max_bytes].map(|max| max.unwrap_or(u64::MAX));
        self.change(Change::Limit(prefix.to_owned(), Amount { objects, bytes }))
            .await
    }

    /// Shuts the credentials with this [id](mosaik_peers::credentials::Credentials::id) out of the network
    /// for good. Fails if this node or a running server uses them.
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

    /// Ends one [bearer token](mosaik_peers::credentials::Credentials::token) for good. Its file and that
    /// file's other tokens stay valid.
    ///
    /// Takes the token, or its id of 64 hex digits. An id does not tell the expiry, so the cluster
    /// remembers it forever, and at most 1,024 of them.
    #[mosaik_macros::precompiled]
    pub async fn revoke_token(&self, token_or_id: &str) -> Result<(), Error> {
        let serial = if let Some(id) = Digest::from_hex(token_or_id.trim()) {
            let serial = Serial::lasting(id.as_bytes());
            let revoked = self.grants().await?.revoked;
            let lasting = revoked
                .iter()
                .filter_map(|other| u64::from_str_radix(other, 16).ok())
                .map(|number| Serial(number.to_be_bytes()))
                .filter(|other| other.is_lasting() && *other != serial);
            if lasting.count() >= MAX_LASTING {
                return Err(Error::Invalid(format!(
                    "at most {MAX_LASTING} tokens can be revoked by their ids; give the token itself, or revoke its file"
                )));
            }
            serial
        } else {
            let token = token_or_id.parse::<TokenInfo>();
            token.map_err(|why| Error::Invalid(why.to_string()))?.serial
        };
        self.change(Change::RevokeCredentials(serial)).await
    }

    /// States that no revocation is missing after a restore or recovery, which clears
    /// [`Grants::may_be_rolled_back`].
    ///
    /// Until then, the servers refuse the files of services and admins that were issued before the
    /// restore. So this takes a server's file, or a newer admin's.
    pub async fn confirm_grants(&self) -> Result<(), Error> {
        self.change(Change::confirmation()).await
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
