//! One quote for many connections.

use {
    chrono::Utc,
    mosaik_attest::{
        Channel, ChannelTree, Platform, Refusal,
        tdx::{CollateralStore, Tdx},
        testing::{Device, Publication, Vendor},
    },
};

fn channel(number: usize) -> Channel {
    let mut secret = [0; 32];
    secret[..2].copy_from_slice(&(number as u16).to_le_bytes());
    Channel {
        prover: [1; 32],
        verifier: [2; 32],
        network: "network".into(),
        secret,
    }
}

fn guest() -> (Device, Tdx) {
    let (vendor, now) = (Vendor::new(), Utc::now());
    let store = CollateralStore::new(vendor.anchor());
    store
        .add(vendor.publish(&Publication::at(now)), now)
        .unwrap();
    (vendor.device(), Tdx::any_genuine().with_collateral(store))
}

fn evidence(device: &Device, count: usize) -> Vec<Vec<u8>> {
    let channels: Vec<_> = (0..count).map(channel).collect();
    let tree = ChannelTree::new(Platform::Tdx, &channels).unwrap();
    tree.evidence(&device.quote(&tree.report_data())).collect()
}

#[test]
fn shared_evidence_is_valid_for_its_own_channel_only() {
    let (device, policy) = guest();
    let check = |evidence: &[u8], channel| policy.check_channel(evidence, &channel, Utc::now());
    for count in [1, 2, 3, 5, 6, 7, ChannelTree::MAX_CHANNELS] {
        let all = evidence(&device, count);
        assert_eq!(all.len(), count);
        for (number, evidence) in all.iter().enumerate().step_by(count / 8 + 1) {
            let own = channel(number);
            check(evidence, own).unwrap();
            let mut others = [channel(number ^ 1), channel(count), own, own, own];
            others[2].prover = own.verifier;
            others[3].verifier = own.prover;
            others[4].network = "another".into();
            for other in others {
                assert_eq!(check(evidence, other), Err(Refusal::ReportData));
            }
        }
    }
    for count in [0, ChannelTree::MAX_CHANNELS + 1] {
        assert!(ChannelTree::new(Platform::Tdx, &vec![channel(0); count]).is_none());
    }
}

#[test]
fn a_damaged_path_is_refused() {
    const PATH_BYTES: usize = 4 + 1 + 2 * 64;
    let (device, policy) = guest();
    let check = |evidence: &[u8]| policy.check_channel(evidence, &channel(0), Utc::now());
    let mut evidence = evidence(&device, 4).remove(0);
    for bit in 0..8 * PATH_BYTES {
        evidence[bit / 8] ^= 1 << (bit % 8);
        assert!(check(&evidence).is_err(), "bit {bit}");
        evidence[bit / 8] ^= 1 << (bit % 8);
    }
    for length in 0..=PATH_BYTES {
        assert!(check(&evidence[..length]).is_err(), "{length} bytes");
    }
    assert_eq!(check(&evidence[PATH_BYTES..]), Err(Refusal::ReportData));
    check(&evidence).unwrap();
    evidence.resize(Channel::MAX_EVIDENCE + 1, 0);
    assert!(matches!(check(&evidence), Err(Refusal::TooLarge(_))));
}
