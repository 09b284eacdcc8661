//! A short run of the fuzz target's checks that works on stable Rust.

use {crate::fuzz, zipnet_core::Entropy};

#[test]
fn changed_and_random_bytes_never_panic() {
    let cases = std::env::var("ZIPNET_MUTATIONS").map_or(20, |count| count.parse().unwrap());
    let mut rng = Entropy::new([0; 32]);
    for kind in 0..fuzz::KINDS {
        assert!(fuzz::check(&[kind]), "kind {kind} decodes unchanged");
        for _ in 0..cases {
            let mut bytes = vec![0; 2048];
            for _ in 0..=rng.below(3) {
                bytes[rng.below(2048) as usize] = rng.below(256) as u8;
            }
            bytes[0] = kind;
            fuzz::check(&bytes);
        }
    }
    for _ in 0..cases {
        fuzz::check(&rng.bytes::<256>()[..rng.below(256) as usize]);
    }
}
