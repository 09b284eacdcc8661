//! Fuzzes the decoders for a deployment's advert and successor records.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::advert(bytes);
});
