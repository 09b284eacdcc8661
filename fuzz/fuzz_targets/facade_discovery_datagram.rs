//! Fuzzes the decoder for discovery's liveness probes and their acknowledgements.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::discovery_datagram(bytes);
});
