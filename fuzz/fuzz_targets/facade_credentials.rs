//! Credentials files, their tickets, and the notices of servers.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::credentials(bytes);
});
