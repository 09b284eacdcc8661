//! Fuzzes the decoders for the messages, entries and snapshots of machines.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::machine(bytes);
});
