//! Fuzzes the store's decoder `journal`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik_storage::fuzzing::journal(bytes);
});
