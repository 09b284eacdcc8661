//! Fuzzes the library's decoder `lane_greeting`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::lane_greeting(bytes);
});
