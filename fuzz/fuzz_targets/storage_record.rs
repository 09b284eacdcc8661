//! Fuzzes the decoders for the disk store's database records.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik_storage::fuzzing::record(bytes);
});
