//! Checks that each defect of a simulated TDX machine is refused with a distinct reason.

use {
    chrono::{DateTime, TimeDelta, Utc},
    dcap_qvl::TcbStatus,
    mosaik_attest::{
        Refusal,
        tdx::{Claims, Collateral, Quote, Requirements, TrustAnchor, verify},
        testing::{Device, Publication, Vendor},
    },
};

const VALID_ATTRIBUTES: u64 = 1 << 28;

fn now() -> DateTime<Utc> {
    "2026-05-01T12:00:00Z".parse().unwrap()
}

fn validate_with(
    quote: &[u8],
    collateral: &Collateral,
    anchor: &TrustAnchor,
    requirements: &Requirements,
) -> Result<Claims, Refusal> {
    verify(
        &Quote::parse(quote)?,
        collateral,
        anchor,
        now(),
        requirements,
    )
}

struct World {
    vendor: Vendor,
    device: Device,
}

impl World {
    fn new() -> Self {
        let vendor = Vendor::new();
        let device = vendor.device();
        Self { vendor, device }
    }

    fn with_device(change: impl FnOnce(Device) -> Device) -> Self {
        let Self { vendor, device } = Self::new();
        Self {
            vendor,
            device: change(device),
        }
    }

    fn validate(&self, publish: impl FnOnce(&mut Publication)) -> Result<Claims, Refusal> {
        let mut publication = Publication::at(now());
        publish(&mut publication);
        let collateral = self.vendor.publish(&publication);
        let quote = self.device.quote(&[7; 64]);
        validate_with(
            &quote,
            &collateral,
            &self.vendor.anchor(),
            &Requirements::DEFAULT,
        )
    }

    fn refused(&self, publish: impl FnOnce(&mut Publication)) -> Refusal {
        self.validate(publish).unwrap_err()
    }
}

fn refused_in(status: TcbStatus) -> Refusal {
    World::new().refused(|published| published.status = status)
}

fn advisories() -> Vec<String> {
    vec!["SOFTWARE-SA-00001".to_owned()]
}

#[test]
fn an_up_to_date_device_is_accepted() {
    let world = World::with_device(|device| device.with_mrtd([1; 48]).with_rtmr(2, [3; 48]));
    let claims = world.validate(|_| ()).unwrap();
    assert_eq!(claims.report_data, [7; 64]);
    assert_eq!(claims.measurements.mrtd().as_bytes(), &[1; 48]);
    assert_eq!(claims.measurements.rtmr2().as_bytes(), &[3; 48]);
    assert_eq!(claims.until, now() + TimeDelta::days(30));
}

#[test]
fn only_the_trusted_root_is_accepted() {
    let (ours, theirs) = (World::new(), World::new());
    let publication = Publication::at(now());
    let (our_collateral, their_collateral) = (
        ours.vendor.publish(&publication),
        theirs.vendor.publish(&publication),
    );
    let quote = ours.device.quote(&[0; 64]);
    let validate = |quote: &[u8], collateral, anchor: &TrustAnchor| {
        validate_with(quote, collateral, anchor, &Requirements::DEFAULT).unwrap_err()
    };
    // Evidence from the simulated vendor does not verify against Intel's root.
    assert_eq!(
        validate(&quote, &our_collateral, &TrustAnchor::Intel),
        Refusal::OtherRoot
    );
    let anchor = ours.vendor.anchor();
    assert_eq!(
        validate(&quote, &their_collateral, &anchor),
        Refusal::CollateralIssuer
    );
    let forged = theirs.device.quote(&[0; 64]);
    assert_eq!(
        validate(&forged, &our_collateral, &anchor),
        Refusal::QuoteIssuer
    );
}

#[test]
fn guests_with_unsafe_attributes_are_refused() {
    let refused = |attributes| {
        World::with_device(|device| device.with_attributes(attributes)).refused(|_| ())
    };
    assert_eq!(refused(VALID_ATTRIBUTES | 1), Refusal::Debug);
    assert_eq!(refused(VALID_ATTRIBUTES | 1 << 29), Refusal::Migratable);
    assert_eq!(refused(VALID_ATTRIBUTES | 1 << 17), Refusal::ServiceGuest);
    assert_eq!(refused(0), Refusal::MemoryFaults);
    // Bit 63 (performance counters) is refused by default, although `dcap-qvl` accepts it.
    assert_eq!(
        refused(VALID_ATTRIBUTES | 1 << 63),
        Refusal::Attributes(1 << 63)
    );
}

#[test]
fn foreign_or_outdated_quoting_enclaves_are_refused() {
    let (signer, version) = Device::genuine_enclave();
    let other = World::with_device(|device| device.with_enclave([1; 32], version));
    let refused = other.refused(|_| ());
    assert_eq!(refused, Refusal::QuotingEnclave("signer mismatch"));
    let old = World::with_device(|device| device.with_enclave(signer, version - 1));
    assert_eq!(
        old.refused(|_| ()),
        Refusal::QuotingEnclaveTooOld(version - 1)
    );
}

#[test]
fn revoked_certificates_are_refused() {
    let world = World::new();
    let serial = world.device.serial();
    let refused = world.refused(|published| published.revoked = vec![serial]);
    assert_eq!(refused, Refusal::CertificateRevoked);
    assert!(
        world
            .validate(|published| published.revoked = vec![serial + 1])
            .is_ok()
    );
    let refused = world.refused(|published| published.is_authority_revoked = true);
    assert_eq!(refused, Refusal::AuthorityRevoked);
}

#[test]
fn processors_with_a_bad_tcb_status_are_refused() {
    assert_eq!(
        refused_in(TcbStatus::OutOfDate),
        Refusal::OutOfDate(advisories())
    );
    let refused = refused_in(TcbStatus::SWHardeningNeeded);
    assert_eq!(refused, Refusal::HardeningNeeded(advisories()));
    let refused = refused_in(TcbStatus::ConfigurationNeeded);
    assert_eq!(refused, Refusal::ConfigurationNeeded(advisories()));
    assert_eq!(refused_in(TcbStatus::Revoked), Refusal::Revoked);
    let refused = World::new().refused(|published| published.firmware = 9);
    assert_eq!(refused, Refusal::BelowAllLevels);
}

#[test]
fn collateral_is_refused_outside_its_validity_period() {
    let world = World::new();
    let (yesterday, tomorrow) = (now() - TimeDelta::days(1), now() + TimeDelta::days(1));
    let refused = world.refused(|published| {
        (published.starts, published.ends) = (yesterday - TimeDelta::days(30), yesterday);
    });
    assert_eq!(refused, Refusal::CollateralExpired(yesterday));
    let refused = world.refused(|published| published.starts = tomorrow);
    assert_eq!(refused, Refusal::CollateralFromTheFuture(tomorrow));
}

#[test]
fn changed_report_data_are_refused() {
    let World { vendor, device } = World::new();
    let collateral = vendor.publish(&Publication::at(now()));
    let mut quote = device.quote(&[7; 64]);
    quote[48 + 584 - 1] ^= 1;
    let refused = validate_with(
        &quote,
        &collateral,
        &vendor.anchor(),
        &Requirements::DEFAULT,
    );
    assert_eq!(refused.unwrap_err(), Refusal::Signature);
}

#[test]
fn tcb_statuses_must_be_allowed_explicitly() {
    let World { vendor, device } = World::new();
    let quote = device.quote(&[7; 64]);
    let validate = |status, requirements| {
        let mut publication = Publication::at(now());
        publication.status = status;
        let collateral = vendor.publish(&publication);
        validate_with(&quote, &collateral, &vendor.anchor(), &requirements)
    };
    let default = || Requirements::DEFAULT;
    // Without a store, the grace period counts from the date of the device's level.
    let age = now() - "2024-03-13T00:00:00Z".parse::<DateTime<Utc>>().unwrap();
    let (short, long) = (age - TimeDelta::minutes(1), age + TimeDelta::minutes(1));
    assert!(validate(TcbStatus::OutOfDate, default().allow_out_of_date_for(long)).is_ok());
    assert!(validate(TcbStatus::OutOfDate, default().allow_out_of_date_for(short)).is_err());
    assert!(
        validate(
            TcbStatus::SWHardeningNeeded,
            default().allow_hardening_needed()
        )
        .is_ok()
    );
    let configuration = default().allow_configuration_needed();
    assert!(validate(TcbStatus::ConfigurationNeeded, configuration.clone()).is_ok());
    // Each `allow_*` option waives only its own condition.
    let both = TcbStatus::ConfigurationAndSWHardeningNeeded;
    assert!(validate(both, configuration.clone()).is_err());
    assert!(validate(both, configuration.allow_hardening_needed()).is_ok());
    let everything = default()
        .allow_hardening_needed()
        .allow_configuration_needed()
        .allow_relaunch_advised()
        .allow_out_of_date_for(TimeDelta::days(9999));
    assert_eq!(
        validate(TcbStatus::Revoked, everything).unwrap_err(),
        Refusal::Revoked
    );
}
