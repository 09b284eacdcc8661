//! Fuzzes the library's decoder `record`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::record(bytes);
});
