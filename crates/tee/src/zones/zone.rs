//! [`Zone`]: a zone's identity.

use {
    super::{JoinBuilder, Manifest, ManifestError, OwnerKey},
    crate::tdx::CollateralStore,
    chrono::Utc,
    mosaik_node::Network,
    mosaik_primitives::{Digest, UniqueId},
    std::borrow::Cow,
};

/// A trust zone, identified by its name and its owner's key.
///
/// Write both into the guest's program. A guest that took the key from its host would obey any
/// owner that the host names.
#[derive(Clone, Debug)]
pub struct Zone {
    name: Cow<'static, str>,
    owner: OwnerKey,
    collateral: Option<CollateralStore>,
}

impl Zone {
    /// Names a zone.
    pub const fn new(name: &'static str, owner: OwnerKey) -> Self {
        Self {
            name: Cow::Borrowed(name),
            owner,
            collateral: None,
        }
    }

    /// Like [`Zone::new`], for a name that is known only at run time.
    pub fn named(name: impl Into<String>, owner: OwnerKey) -> Self {
        Self {
            name: Cow::Owned(name.into()),
            owner,
            collateral: None,
        }
    }

    /// Uses the collateral and the trust anchor of this store instead of the process-wide one. The
    /// anchor is part of the zone's id, so a zone that trusts a test root is a different zone.
    #[must_use]
    pub fn with_collateral(mut self, collateral: CollateralStore) -> Self {
        self.collateral = Some(collateral);
        self
    }

    /// Returns the zone's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the owner's key.
    pub const fn owner(&self) -> &OwnerKey {
        &self.owner
    }

    /// Returns the zone's id. It does not depend on the manifest, so upgrades keep the data.
    pub fn id(&self) -> UniqueId {
        let anchor = self.collateral().anchor().fingerprint();
        let parts: [&[u8]; 4] = [
            b"mosaik zone v1",
            self.owner.as_bytes(),
            anchor.as_bytes(),
            self.name.as_bytes(),
        ];
        Digest::from_parts(&parts)
    }

    /// Checks that `manifest` belongs to this zone and has not expired.
    pub fn check(&self, manifest: &Manifest) -> Result<(), ManifestError> {
        self.check_origin(manifest)?;
        manifest.check_expiry(Utc::now())
    }

    pub(super) fn check_origin(&self, manifest: &Manifest) -> Result<(), ManifestError> {
        if *manifest.owner() == self.owner && *manifest.zone() == self.id() {
            return Ok(());
        }
        Err(ManifestError::Foreign {
            name: manifest.name().to_owned(),
            zone: *manifest.zone(),
            expected: self.id(),
        })
    }

    /// Joins the zone from inside a guest. Await the result.
    ///
    /// `parent` is the network on which members, owner and corridors meet. It must have neither a
    /// data directory nor a given secret key, because the host could read that key.
    ///
    /// An image cannot contain the manifest that lists it. Pass a manifest that the host supplied,
    /// or `None` to take it from the other members or the owner. A newer one replaces it either
    /// way.
    pub fn join<'n>(
        &self,
        parent: &'n Network,
        manifest: impl Into<Option<Manifest>>,
    ) -> JoinBuilder<'n> {
        JoinBuilder::new(self.clone(), parent, manifest.into())
    }

    pub(super) fn collateral(&self) -> &CollateralStore {
        self.collateral
            .as_ref()
            .unwrap_or_else(|| CollateralStore::shared())
    }
}
