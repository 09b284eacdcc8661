//! Fuzzes the decoder for the disk store's journal files.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik_storage::fuzzing::journal(bytes);
});
