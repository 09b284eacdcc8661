//! Fuzzes the decoder for signed discovery entries.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::signed_entry(bytes);
});
