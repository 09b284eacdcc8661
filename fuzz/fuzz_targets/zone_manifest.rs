//! Parses arbitrary bytes as a zone's manifest.

#![no_main]

use mosaik::zones::Manifest;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    // Only panics matter here. Success is valid too, as the corpus may hold a signed manifest.
    let _ = Manifest::parse(bytes);
});
