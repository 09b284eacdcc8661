//! The messages between clients and servers, and the commands of the registry.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::servers(bytes);
});
