//! [`Manifest`]: the owner's signed statement of what a zone admits.
//!
//! A manifest is a JSON document. The signature covers its fields as this module serializes them,
//! so whitespace and line endings do not matter.

use {
    super::{Corridor, OwnerKey, OwnerSecret, Zone, corridor},
    crate::{
        Revocable,
        tdx::{
            CollateralStore, Measurement, Measurements, MeasurementsCriteria, Requirements, Tdx,
        },
    },
    bytes::Bytes,
    chrono::{DateTime, SubsecRound, Utc},
    core::fmt::Display,
    data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE},
    mosaik_peers::tickets::{Revocation, Revocations},
    mosaik_primitives::{Digest, UniqueId, text},
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// The maximum size of a manifest, in bytes. That is enough for about 100 images.
pub const MAX_MANIFEST: usize = 64 << 10;

/// Why a manifest was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// The manifest is longer than [`MAX_MANIFEST`].
    #[error("the manifest has {0} bytes; the limit is {MAX_MANIFEST}")]
    TooLarge(usize),
    /// The text is not a manifest, or one of its rules is invalid.
    #[error("malformed manifest: {0}")]
    Malformed(String),
    /// The zone's owner has not signed this content.
    #[error("the manifest is not signed by the zone's owner, or was changed after signing")]
    Forged,
    /// The manifest belongs to a zone with another name, owner or trust anchor.
    #[error(
        "the manifest is for the zone {name:?} ({zone}), not for {expected}; compare the name, the \
         owner's key and the trust anchor"
    )]
    Foreign {
        /// The name in the manifest.
        name: String,
        /// The id of the manifest's zone.
        zone: UniqueId,
        /// The id of the zone that it was given to.
        expected: UniqueId,
    },
    /// The manifest has expired.
    #[error("the zone's manifest expired at {0}; the owner must sign and publish a new one")]
    Expired(DateTime<Utc>),
    /// Another manifest with the same or a higher version is already in use.
    #[error("the manifest has version {version}, but another with version {newest} is in use")]
    Outdated {
        /// The version of the refused manifest.
        version: u64,
        /// The highest version that is known.
        newest: u64,
    },
}

/// An image that a zone admits. See `docs/attestation.md` for the registers.
///
/// Call [`with_rtmr0`](Self::with_rtmr0), or opt out with [`with_any_rtmr0`](Self::with_any_rtmr0).
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "WrittenImage")]
#[non_exhaustive]
pub struct Image {
    /// A label for people.
    pub name: String,
    /// The firmware. It is required because the firmware measures everything else.
    pub mrtd: Measurement,
    /// The machine's configuration, or `None` for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rtmr0: Option<Measurement>,
    /// The kernel.
    pub rtmr1: Measurement,
    /// The command line and the initial file system, which contains the program.
    pub rtmr2: Measurement,
    /// What the program adds, or `None` for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rtmr3: Option<Measurement>,
    /// Whether the owner has opted out of pinning RTMR0. It is not signed, so that stored manifests
    /// keep their bytes.
    #[serde(skip)]
    allows_any_rtmr0: bool,
}

impl Image {
    /// Describes an image by the three measurements that the image builder computes.
    pub fn new(
        name: impl Into<String>,
        mrtd: Measurement,
        rtmr1: Measurement,
        rtmr2: Measurement,
    ) -> Self {
        Self {
            name: name.into(),
            mrtd,
            rtmr0: None,
            rtmr1,
            rtmr2,
            rtmr3: None,
            allows_any_rtmr0: false,
        }
    }

    /// Pins the machine's configuration. It includes the host's ACPI tables, which contain code
    /// that the guest's kernel runs.
    #[must_use]
    pub const fn with_rtmr0(mut self, rtmr0: Measurement) -> Self {
        self.rtmr0 = Some(rtmr0);
        self
    }

    /// Admits any machine, like `"rtmr0": "any"` in JSON. **This is safe only if the guest's kernel
    /// refuses or confines the code in the host's ACPI tables.**
    ///
    /// Without this call or a pin, [`Manifest::sign`] refuses the image. The choice is neither
    /// serialized nor compared, so the signed manifest just has no `rtmr0`.
    #[must_use]
    pub const fn with_any_rtmr0(mut self) -> Self {
        self.rtmr0 = None;
        self.allows_any_rtmr0 = true;
        self
    }

    const fn omits_rtmr0(&self) -> bool {
        self.rtmr0.is_none() && !self.allows_any_rtmr0
    }

    fn criteria(&self) -> MeasurementsCriteria {
        let mut criteria = MeasurementsCriteria::new().require_mrtd(self.mrtd);
        criteria.rtmr = [self.rtmr0, Some(self.rtmr1), Some(self.rtmr2), self.rtmr3];
        criteria
    }
}

impl PartialEq for Image {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.criteria() == other.criteria()
    }
}

impl Eq for Image {}

/// An image as its owner writes it.
#[derive(Deserialize)]
#[serde(rename = "Image", expecting = "an image", deny_unknown_fields)]
struct WrittenImage {
    name: String,
    mrtd: Measurement,
    #[serde(default)]
    rtmr0: Option<String>,
    rtmr1: Measurement,
    rtmr2: Measurement,
    #[serde(default)]
    rtmr3: Option<Measurement>,
}

#[doc(hidden)]
impl TryFrom<WrittenImage> for Image {
    type Error = String;

    fn try_from(written: WrittenImage) -> Result<Self, String> {
        let image = Self {
            rtmr3: written.rtmr3,
            ..Self::new(written.name, written.mrtd, written.rtmr1, written.rtmr2)
        };
        let invalid = |why| format!("`rtmr0` must be 96 hexadecimal digits or \"any\": {why}");
        Ok(match written.rtmr0.as_deref() {
            None => image,
            Some("any") => image.with_any_rtmr0(),
            Some(digits) => image.with_rtmr0(digits.parse().map_err(invalid)?),
        })
    }
}

/// A [`Corridor`] as a manifest lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The corridor's name.
    pub name: String,
    /// The ids of its zones, in order.
    pub zones: Vec<UniqueId>,
}

/// A grace period for security updates. See [`Requirements::allow_levels_since`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grace {
    /// The date of the oldest firmware level that is admitted.
    pub levels_since: DateTime<Utc>,
    /// When the period ends.
    pub until: DateTime<Utc>,
}

/// What a zone admits: the part of a manifest that its owner edits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Rules {
    /// The images that may join.
    pub images: Vec<Image>,
    /// [Revocations](crate::Revocable) such as `processor 0f3a…`.
    pub revoked: Vec<String>,
    /// The corridors that the zone takes part in.
    pub corridors: Vec<Route>,
    /// Admits machines that lack security updates. Default: none is admitted.
    pub grace: Option<Grace>,
}

impl Rules {
    /// Adds an image.
    #[must_use]
    pub fn allow(mut self, image: Image) -> Self {
        self.images.push(image);
        self
    }

    /// Adds a revocation.
    #[must_use]
    pub fn revoke(mut self, revocation: impl Into<String>) -> Self {
        self.revoked.push(revocation.into());
        self
    }

    /// Adds a corridor.
    #[must_use]
    pub fn with_corridor(mut self, corridor: &Corridor) -> Self {
        self.corridors.push(corridor.route());
        self
    }

    fn revocations(&self) -> Result<Revocations, ManifestError> {
        let parse = |line: &String| {
            let parsed = line.parse::<Revocation>();
            parsed.map_err(|why| malformed(format_args!("the revocation {line:?}: {why}")))
        };
        let lines = self.revoked.iter().map(parse);
        let list = Revocations::new();
        list.replace(lines.collect::<Result<Vec<_>, _>>()?)
            .map_err(malformed)?;
        Ok(list)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    name: String,
    zone: UniqueId,
    owner: OwnerKey,
    version: u64,
    expires: DateTime<Utc>,
    recovery_key: Digest,
    rules: Rules,
}

impl Content {
    fn digest(&self) -> Digest {
        let json = serde_json::to_vec(self).expect("a manifest has only text keys");
        Digest::from_parts(&[b"mosaik zone manifest v1".as_slice(), &json])
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    manifest: Content,
    signature: String,
}

/// A zone's [`Rules`] with a version and an expiry, signed by the owner. Cheap to clone.
///
/// A value of this type has a valid signature of the owner that it names. [`Zone::check`] tells
/// whether that is the owner of a given zone.
#[derive(Clone, Debug)]
pub struct Manifest {
    document: Arc<Document>,
    revocations: Revocations,
}

fn malformed(why: impl Display) -> ManifestError {
    ManifestError::Malformed(why.to_string())
}

impl Manifest {
    /// Signs a manifest. Give each new manifest of a zone a higher `version`.
    ///
    /// Fails if an [`Image`] neither pins RTMR0 nor allows any. A signed manifest does not record
    /// the latter, so call [`Image::with_any_rtmr0`] again on images taken from
    /// [`Manifest::rules`].
    pub fn sign(
        zone: &Zone,
        secret: &OwnerSecret,
        version: u64,
        expires: DateTime<Utc>,
        rules: Rules,
    ) -> Result<Self, ManifestError> {
        let id = zone.id();
        if let Some(route) = rules
            .corridors
            .iter()
            .find(|route| !route.zones.contains(&id))
        {
            let name = &route.name;
            return Err(malformed(format_args!(
                "the corridor {name:?} does not contain this zone, {id}"
            )));
        }
        if let Some(image) = rules.images.iter().find(|image| image.omits_rtmr0()) {
            return Err(malformed(format_args!(
                "the image {:?} has no `rtmr0`, so a host could supply code to its kernel and read the \
                 zone's data; pin it, or opt out with `\"rtmr0\": \"any\"` or `Image::with_any_rtmr0`",
                image.name
            )));
        }
        let manifest = Content {
            name: zone.name().to_owned(),
            zone: id,
            owner: *zone.owner(),
            version,
            expires: expires.trunc_subsecs(0),
            recovery_key: secret.recovery_key(&id).public,
            rules,
        };
        let signature = HEXLOWER.encode(&secret.sign(&manifest.digest()));
        let document = Document {
            manifest,
            signature,
        };
        // Parsing applies the checks that every reader will apply.
        Self::parse(&serde_json::to_vec_pretty(&document).map_err(malformed)?)
    }

    /// Reads a manifest and verifies its signature.
    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        if bytes.len() > MAX_MANIFEST {
            return Err(ManifestError::TooLarge(bytes.len()));
        }
        let json = text::decode(bytes).map_err(malformed)?;
        let document: Document =
            serde_json::from_str(&json).map_err(|why| malformed(text::json_error(&json, why)))?;
        let (content, signature) = (&document.manifest, document.signature.as_bytes());
        let signature = HEXLOWER_PERMISSIVE.decode(signature).unwrap_or_default();
        if !content.owner.has_signed(&content.digest(), &signature) {
            return Err(ManifestError::Forged);
        }
        Ok(Self {
            revocations: content.rules.revocations()?,
            document: Arc::new(document),
        })
    }

    /// Returns the manifest as a document that [`Manifest::parse`] reads.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(&*self.document).expect("a manifest has only text keys")
    }

    /// Returns the zone's name.
    pub fn name(&self) -> &str {
        &self.document.manifest.name
    }

    /// Returns the zone's id.
    pub fn zone(&self) -> &UniqueId {
        &self.document.manifest.zone
    }

    /// Returns the key that signed the manifest.
    pub fn owner(&self) -> &OwnerKey {
        &self.document.manifest.owner
    }

    /// Returns the version. A node never replaces a manifest with one of a lower version.
    pub fn version(&self) -> u64 {
        self.document.manifest.version
    }

    /// Returns the time after which the manifest admits nobody.
    pub fn expires(&self) -> DateTime<Utc> {
        self.document.manifest.expires
    }

    /// Returns what the manifest admits.
    pub fn rules(&self) -> &Rules {
        &self.document.manifest.rules
    }

    /// Returns the listed image that has these measurements.
    pub fn image_of(&self, measurements: &Measurements) -> Option<&Image> {
        let mut images = self.rules().images.iter();
        images.find(|image| image.criteria().matches(measurements))
    }

    pub(super) fn check_expiry(&self, now: DateTime<Utc>) -> Result<(), ManifestError> {
        let expires = self.expires();
        (now < expires).ok_or(ManifestError::Expired(expires))
    }

    /// Returns whether a node that uses this manifest refuses all that `other` refuses.
    ///
    /// An older version qualifies only if it directly precedes `other`. From any earlier version, a
    /// host could move the node to one in between, whose rules are unknown.
    pub(super) fn enforces(&self, other: &Self) -> bool {
        fn is_subset<T: PartialEq>(part: &[T], whole: &[T]) -> bool {
            part.iter().all(|element| whole.contains(element))
        }
        let (old, new) = (self.rules(), other.rules());
        self.version() >= other.version()
            || self.version() + 1 == other.version()
                && is_subset(&old.images, &new.images)
                && is_subset(&old.corridors, &new.corridors)
                && is_subset(&new.revoked, &old.revoked)
                && (old.grace.is_none() || old.grace == new.grace)
    }

    pub(super) fn lists(&self, corridor: &UniqueId) -> bool {
        let mut routes = self.rules().corridors.iter();
        routes.any(|route| corridor::id_of(route) == *corridor)
    }

    pub(super) fn recovery_key(&self) -> &Digest {
        &self.document.manifest.recovery_key
    }

    pub(super) fn encode(&self) -> Bytes {
        let json = serde_json::to_vec(&*self.document);
        json.expect("a manifest has only text keys").into()
    }

    /// Returns the policy that admits the listed images. Without images it admits nobody.
    pub(super) fn policy(&self, collateral: &CollateralStore) -> Revocable<Tdx> {
        // The grace period has fixed dates. It cannot count from a change of collateral, because a
        // guest has no memory of earlier collateral after a restart.
        let requirements = self.rules().grace.map_or(Requirements::DEFAULT, |grace| {
            Requirements::DEFAULT.allow_levels_since(grace.levels_since, grace.until)
        });
        // `sign` refuses an image without RTMR0, unless its owner has opted out.
        let policy = Tdx::new()
            .allow_any_rtmr0()
            .require_generated_key()
            .with_requirements(requirements)
            .with_collateral(collateral.clone());
        let images = self.rules().images.iter().map(Image::criteria);
        Revocable::new(
            images.fold(policy, Tdx::allow_variant),
            self.revocations.clone(),
        )
    }
}

impl PartialEq for Manifest {
    fn eq(&self, other: &Self) -> bool {
        self.document.manifest == other.document.manifest
    }
}

impl Eq for Manifest {}
