//! Predicts the measurements of a guest from its boot files.

use {
    mosaik_attest::{
        Refusal,
        tdx::{Event, EventLog, HostProfile, Measurement, PageOrder, predict_boot, predict_mrtd},
    },
    testkit::guest::{firmware, kernel},
};

/// Follows the example in Intel's documentation, in which a register starts as zeros.
#[test]
fn extending_a_register_hashes_its_value_with_the_event() {
    let digest = Measurement::of(b"event");
    let zeros = [0; 48];
    let expected = Measurement::of(&[&zeros[..], digest.as_bytes()].concat());
    assert_eq!(Measurement::new(zeros).extended(digest), expected);
    let event = Event {
        register: 2,
        kind: 1,
        digest,
        data: Vec::new(),
    };
    let json = serde_json::to_vec(&[event]).unwrap();
    assert_eq!(EventLog::from_json(&json).unwrap().replay()[2], expected);
}

/// The expected values come from an independent implementation, which also reproduces the known
/// values for Debian 12's firmware.
#[test]
fn mrtd_follows_from_the_firmware_and_the_hosts_page_order() {
    let predict = |order| predict_mrtd(&firmware(), order).unwrap().to_string();
    assert_eq!(
        predict(PageOrder::OnePass),
        "c568f98ce2af61a0602e5512a1f4949449e6267ff0652694a67ef0cec7a284d2d8660731e7307a5773bf0cd3d916533d"
    );
    assert_eq!(
        predict(PageOrder::TwoPasses),
        "2f0b5d047a46ea94521ab4321ce641b9d8d3f843da9e222be28f81fb617db3f1e35d9e956b4f53643d6d7b00e3b0ec7d"
    );
}

#[test]
fn firmware_with_invalid_metadata_is_refused() {
    let image = firmware();
    let refused = |image: &[u8]| {
        let why = predict_mrtd(image, PageOrder::OnePass).unwrap_err();
        assert!(matches!(why, Refusal::Malformed(_)), "{why:?}");
    };
    refused(&[]);
    refused(&[0; 4096]);
    refused(&image[..image.len() - 1]);
    // A section outside the image, an oversized section, and too many sections.
    for (at, value) in [(16, 0xffff_f000_u32), (36, u32::MAX), (12, 65)] {
        let mut image = image.clone();
        image[0x3000 + at..][..4].copy_from_slice(&value.to_le_bytes());
        refused(&image);
    }
}

/// The expected values come from an independent implementation, which also reproduces the digest
/// that Debian signed for the Debian 12 kernel.
#[test]
fn registers_follow_from_kernel_command_line_and_files() {
    let predict = |profile| predict_boot(&kernel(), "console=ttyS0", b"files", profile).unwrap();
    let older = predict(HostProfile::Qemu10Ovmf2025);
    let newer = predict(HostProfile::Qemu10Ovmf2026);
    assert_eq!(older.rtmr1, newer.rtmr1);
    let expected = [
        "6566fed124990f91fbf0e723e4a82f5c61e5836d44d74c11c808fe91a1d88156e9ca5cd56aa42cb8bb48d031f83e5230",
        "e949c143623a0c7a7d377191c557c363be5a6a84752b25f22aa1e0a97b7c2dc96c473ded1f590225c394cdf332a6cdbe",
        "b496052c80fdd913ba99630660ed6b6ab9b04b90d874a35b30ac840df00bb460fedc8f631535b9c2553d9f8b2e8bf22b",
    ];
    let predicted = [newer.rtmr1, older.rtmr2, newer.rtmr2];
    assert_eq!(predicted.map(|register| register.to_string()), expected);
    // The kernel's signature is not measured.
    let mut signed = kernel();
    signed[0x850] ^= 1;
    let again = predict_boot(
        &signed,
        "console=ttyS0",
        b"files",
        HostProfile::Qemu10Ovmf2026,
    );
    assert_eq!(again, Ok(newer));
    for length in 0..signed.len() {
        let cut = predict_boot(&signed[..length], "", b"", HostProfile::Qemu10Ovmf2026);
        assert!(cut.is_err(), "{length} bytes");
    }
}
