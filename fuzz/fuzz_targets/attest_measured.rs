//! Parses arbitrary bytes as an event log, as firmware and as a kernel.

#![no_main]

use mosaik_attest::tdx::{EventLog, HostProfile, PageOrder, predict_boot, predict_mrtd};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    for log in [EventLog::from_ccel(bytes), EventLog::from_json(bytes)] {
        if let Ok(log) = log {
            log.replay();
        }
    }
    let _ = predict_mrtd(bytes, PageOrder::OnePass);
    let _ = predict_boot(bytes, "", b"", HostProfile::Qemu10Ovmf2026);
});
