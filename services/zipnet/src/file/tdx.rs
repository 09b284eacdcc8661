//! The section `tdx` of the configuration file: the images in which each role must run.

use {
    super::{document::Parsed, syntax},
    crate::{Config, Role},
    core::str::FromStr,
    mosaik::{Network, tickets::Revocations},
    serde::Deserialize,
};

#[cfg(not(feature = "tee-tdx"))]
const NOT_BUILT: &str = "`tdx` needs a zipnet that was built with `--features tee-tdx`";

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Section {
    servers: Option<Vec<Image>>,
    aggregators: Option<Vec<Image>>,
    clients: Option<Vec<Image>>,
    readers: Option<Vec<Image>>,
}

/// The fields of an image in a zone's manifest. `rtmr0` must be stated, because a host can supply
/// code to a kernel without it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Image {
    name: String,
    mrtd: Parsed<Register>,
    rtmr0: Parsed<Register>,
    rtmr1: Parsed<Register>,
    rtmr2: Parsed<Register>,
    rtmr3: Option<Parsed<Register>>,
}

/// A measurement, or `None` for any.
struct Register(Option<[u8; 48]>);

/// MRTD, and RTMR0 to RTMR3.
type Registers = [Option<[u8; 48]>; 5];

impl FromStr for Register {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match syntax::from_hex(text).and_then(|bytes| bytes.try_into().ok()) {
            None if text != "any" => Err("expected 96 hexadecimal digits"),
            measurement => Ok(Self(measurement)),
        }
    }
}

impl Image {
    fn registers(&self) -> Result<Registers, String> {
        let [mrtd, rtmr0, rtmr1, rtmr2] =
            [&self.mrtd, &self.rtmr0, &self.rtmr1, &self.rtmr2].map(|it| it.0.0);
        // Each stage measures the next, so a gap would let any code claim the later ones.
        if [mrtd, rtmr1, rtmr2].contains(&None) {
            return Err(format!(
                "the image {:?} must pin `mrtd`, `rtmr1` and `rtmr2`",
                self.name
            ));
        }
        Ok([
            mrtd,
            rtmr0,
            rtmr1,
            rtmr2,
            self.rtmr3.as_ref().and_then(|it| it.0.0),
        ])
    }
}

impl Section {
    /// Adds the rules to `config`, and returns the roles that they apply to.
    pub(crate) fn apply(
        self,
        mut config: Config,
        revoked: &Revocations,
    ) -> Result<(Config, Vec<Role>), String> {
        let mut attested = Vec::new();
        for (role, images) in [
            (Role::Server, self.servers),
            (Role::Aggregator, self.aggregators),
            (Role::Client, self.clients),
            (Role::Reader, self.readers),
        ] {
            let (Some(images), name) = (images, role.name()) else {
                continue;
            };
            if images.is_empty() {
                return Err(format!("`tdx.{name}s` lists no image"));
            }
            if matches!(role, Role::Client | Role::Reader) && !config.keys(role).is_empty() {
                return Err(format!(
                    "`{name}_issuers` must be empty with `tdx.{name}s`: an attested node makes a \
                     new key at each start, so nobody can issue it a ticket"
                ));
            }
            let images: Result<Vec<_>, _> = images.iter().map(Image::registers).collect();
            config = require(config, role, &images?, revoked)?;
            attested.push(role);
        }
        Ok((config, attested))
    }
}

#[cfg(feature = "tee-tdx")]
#[expect(clippy::unnecessary_wraps, reason = "it fails without the feature")]
fn require(
    config: Config,
    role: Role,
    images: &[Registers],
    revoked: &Revocations,
) -> Result<Config, String> {
    use mosaik::{
        tdx::{IntoMeasurement, MeasurementsCriteria, Tdx},
        tee::Revocable,
    };

    // A host that knew the node's key could use its ticket from another program.
    // An image lacks RTMR0 only if the file says "any".
    let mut policy = Tdx::new().require_generated_key().allow_any_rtmr0();
    for image in images {
        let [mrtd, rtmr @ ..] = image.map(|it| it.map(IntoMeasurement::into_measurement));
        let mut criteria = MeasurementsCriteria::new();
        (criteria.mrtd, criteria.rtmr) = (mrtd, rtmr);
        policy = policy.allow_variant(criteria);
    }
    Ok(config.require_ticket(role, Revocable::new(policy, revoked.clone())))
}

#[cfg(not(feature = "tee-tdx"))]
fn require(_: Config, _: Role, _: &[Registers], _: &Revocations) -> Result<Config, String> {
    Err(NOT_BUILT.into())
}

/// Publishes the evidence of a node that has generated its own key.
#[cfg(feature = "tee-tdx")]
pub(crate) fn attest(network: &Network) -> Result<(), String> {
    use mosaik::tdx::NetworkTdxExt;

    network
        .tdx()
        .key_was_generated()
        .install_own_ticket()
        .map_err(|why| why.to_string())
}

#[cfg(not(feature = "tee-tdx"))]
pub(crate) fn attest(_: &Network) -> Result<(), String> {
    Err(NOT_BUILT.into())
}
