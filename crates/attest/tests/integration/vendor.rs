//! Checks the simulated vendor itself.

use {
    chrono::Utc,
    mosaik_attest::{
        Refusal,
        tdx::{Quote, Requirements, verify},
        testing::{Publication, Vendor},
    },
};

#[test]
fn a_restored_vendor_is_the_same_vendor() {
    let (vendor, now) = (Vendor::new(), Utc::now());
    let restored = Vendor::restore(&format!("\u{feff}{}\r\n", vendor.save())).unwrap();
    assert_eq!(restored.anchor(), vendor.anchor());
    let processor = |maker: &Vendor, publisher: &Vendor, serial| {
        let quote = Quote::parse(&maker.device_numbered(serial).quote(&[0; 64]))?;
        let collateral = publisher.publish(&Publication {
            revoked: vec![9],
            ..Publication::at(now)
        });
        let claims = verify(
            &quote,
            &collateral,
            &vendor.anchor(),
            now,
            &Requirements::DEFAULT,
        );
        claims.map(|claims| claims.processor)
    };
    for serial in [0, 1, 2, u64::MAX] {
        let expected = Ok(format!("{serial:032x}"));
        assert_eq!(processor(&vendor, &restored, serial), expected);
        assert_eq!(processor(&restored, &vendor, serial), expected);
    }
    assert_eq!(
        processor(&restored, &vendor, 9),
        Err(Refusal::CertificateRevoked)
    );
    for damaged in ["", "{}", &vendor.save().replacen("30", "31", 1)] {
        assert!(matches!(
            Vendor::restore(damaged),
            Err(Refusal::Malformed(_))
        ));
    }
}
