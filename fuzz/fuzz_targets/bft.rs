//! Fuzzes the messages, blocks, envelopes, receipts and charters of Byzantine groups.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik_bft::fuzzing::decode(bytes);
});
