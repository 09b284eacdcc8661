//! [`Cca`]: the admission policy for CCA tickets.

use {
    super::{Claims, Measurement, PlatformKey, Token},
    crate::{
        Platform, Refusal, Statement, Ticket,
        policy::{Identity, check_key, common_rules},
        validity::Validity,
    },
    chrono::{DateTime, Utc},
    mosaik_primitives::{Digest, UniqueId},
    std::collections::BTreeSet,
};

/// Admits peers that run in a realm with allowed measurements, on a trusted platform.
///
/// Arm platforms have no common root, so a policy without [platform keys](Self::allow_platforms)
/// rejects every peer. So does a policy that calls neither [`allow_firmware`](Self::allow_firmware)
/// nor [`allow_any_firmware`](Self::allow_any_firmware).
#[derive(Clone, Debug, Default)]
pub struct Cca {
    identity: Option<Identity<Self>>,
    platforms: Vec<PlatformKey>,
    /// Each realm's initial measurement, followed by its first extensible ones.
    realms: BTreeSet<Vec<Vec<u8>>>,
    firmware: BTreeSet<BTreeSet<Vec<u8>>>,
    allows_any_firmware: bool,
    allows_provided_keys: bool,
    is_anything_admitted: bool,
    validity: Validity,
}

/// The result of a successful ticket check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission {
    /// The verified claims about the peer's realm and platform.
    pub claims: Claims,
    /// The ticket's statement of the peer's key, network and validity period.
    pub statement: Statement,
    /// When the ticket stops being acceptable.
    pub until: DateTime<Utc>,
}

impl Cca {
    /// The class id of tickets that carry a CCA token.
    pub const CLASS: UniqueId = Digest::from_bytes(*b"mosaik ticket: Arm CCA token, v1");

    /// Creates a policy that rejects every peer until a platform, a measurement and firmware are allowed.
    pub fn new() -> Self {
        Self::default()
    }

    /// Admits every realm on the allowed platforms and firmware, **whatever program it runs**.
    pub fn any_genuine() -> Self {
        Self {
            is_anything_admitted: true,
            ..Self::default()
        }
    }

    /// Trusts these platforms too.
    #[must_use]
    pub fn allow_platforms(mut self, keys: impl IntoIterator<Item = PlatformKey>) -> Self {
        self.platforms.extend(keys);
        self
    }

    /// Allows realms with this initial measurement. It identifies the program only if the program is
    /// in the realm's initial memory; otherwise use [`allow_realm`](Self::allow_realm).
    #[must_use]
    pub fn allow_measurement(self, initial: impl Into<Measurement>) -> Self {
        self.allow_realm(initial.into(), [])
    }

    /// Allows realms with this initial measurement, whose extensible measurements start with these.
    #[must_use]
    pub fn allow_realm<M: Into<Measurement>>(
        mut self,
        initial: M,
        extensible: impl IntoIterator<Item = M>,
    ) -> Self {
        self.realms.insert(
            [initial]
                .into_iter()
                .chain(extensible)
                .map(|one| one.into().0)
                .collect(),
        );
        self
    }

    /// Allows the firmware that consists of exactly these components, in any order.
    #[must_use]
    pub fn allow_firmware(
        mut self,
        components: impl IntoIterator<Item = impl Into<Measurement>>,
    ) -> Self {
        self.firmware
            .insert(components.into_iter().map(|one| one.into().0).collect());
        self
    }

    /// Admits realms although no firmware is named, **also on firmware with known flaws**. Firmware
    /// that is named still applies. This call does not change the [signature](Self::signature).
    #[must_use]
    pub const fn allow_any_firmware(mut self) -> Self {
        self.allows_any_firmware = true;
        self
    }

    common_rules!();

    /// Returns a fingerprint that is equal for policies with the same rules or [name](Self::named).
    /// Platform keys count as rules, because each new machine brings one.
    pub fn signature(&self) -> UniqueId {
        match &self.identity {
            Some(Identity::Name(name)) => return Self::CLASS.derive("named").derive(name),
            Some(Identity::Earlier(earlier)) => return earlier.signature(),
            None => {}
        }
        let platforms = self
            .platforms
            .iter()
            .map(|it| rule("platform", [&it.implementation[..], &it.instance, &it.key]));
        let rules: BTreeSet<_> = platforms
            .chain(self.realms.iter().map(|it| rule("realm", it)))
            .chain(self.firmware.iter().map(|it| rule("firmware", it)))
            .collect();
        self.validity
            .sign(rule("rules", rules).derive([u8::from(self.is_anything_admitted)]))
    }

    /// Checks that `ticket` admits `peer` to `network` at the time `now`.
    pub fn check(
        &self,
        ticket: &[u8],
        peer: &[u8; 32],
        network: &Digest,
        now: DateTime<Utc>,
    ) -> Result<Admission, Refusal> {
        let ticket = Ticket::decode_for(ticket, Platform::Cca, peer, network)?;
        let until = self.validity.check(ticket.statement(), now)?;
        check_key(ticket.statement(), self.allows_provided_keys)?;
        let token = Token::parse(ticket.evidence())?;
        if !ticket.is_covered_by(&token.unverified().report_data) {
            return Err(Refusal::ReportData);
        }
        let claims = token.verify(&self.platforms)?;
        self.check_measurements(&claims)?;
        Ok(Admission {
            claims,
            statement: ticket.statement().clone(),
            until,
        })
    }

    fn check_measurements(&self, claims: &Claims) -> Result<(), Refusal> {
        let list = |all: &[Vec<u8>]| all.iter().map(hex::encode).collect::<Vec<_>>().join(" ");
        let refuse = |what, all: &[Vec<u8>]| Err(Refusal::Measurement(what, list(all)));
        if self.realms.is_empty() && !self.is_anything_admitted {
            return Err(Refusal::NoCriteria);
        }
        let realm = [core::slice::from_ref(&claims.initial), &claims.extensible].concat();
        if !self.realms.is_empty() && !self.realms.iter().any(|it| realm.starts_with(it)) {
            return refuse("the realm's measurement", &realm);
        }
        if self.firmware.is_empty() && !self.allows_any_firmware {
            return Err(Refusal::NoFirmwareRule(list(&claims.firmware)));
        }
        if !self.firmware.is_empty()
            && !self
                .firmware
                .contains(&claims.firmware.iter().cloned().collect())
        {
            return refuse("the firmware's measurement", &claims.firmware);
        }
        Ok(())
    }
}

fn rule(kind: &str, parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Digest {
    parts
        .into_iter()
        .fold(Cca::CLASS.derive(kind), |rule, part| rule.derive(part))
}
