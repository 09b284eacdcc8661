//! Tests the warnings about permissive policies. This is a separate binary because some warnings are
//! logged only once per process.

use {
    chrono::Utc,
    mosaik_attest::{
        Refusal,
        tdx::{CollateralStore, MeasurementsCriteria, Tdx},
        testing::{Publication, Vendor},
    },
    mosaik_primitives::Digest,
    std::{
        io::{self, Write},
        sync::{Arc, Mutex},
    },
};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn take(&self) -> String {
        String::from_utf8(std::mem::take(&mut *self.0.lock().unwrap())).unwrap()
    }
}

#[test]
fn test_roots_and_policies_with_gaps_log_a_warning() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    tracing::subscriber::with_default(subscriber.finish(), || {
        let (vendor, now, network) = (Vendor::new(), Utc::now(), Digest::from("tests"));
        let store = CollateralStore::new(vendor.anchor());
        let said = log.take();
        assert!(
            said.contains("WARN") && said.contains("TEST ROOT"),
            "{said}"
        );
        let published = vendor.publish(&Publication::at(now));
        assert_eq!(store.add(published, now), Ok(true));

        let (firmware, program) = ([1; 48], [2; 48]);
        let device = vendor.device().with_mrtd(firmware).with_rtmr(2, program);
        let ticket = device.ticket([0; 32], network, now);
        let check = |policy: Tdx| {
            let policy = policy.with_collateral(store.clone());
            policy.check(&ticket, &[0; 32], &network, now)
        };
        let ends = Tdx::new().require_mrtd(firmware).require_rtmr2(program);
        let kernel = MeasurementsCriteria::new().require_rtmr1([0; 48].into());
        assert!(check(ends.clone().require_rtmr1([0; 48])).is_ok());
        assert!(check(ends.clone().allow_variant(kernel.clone())).is_ok());
        assert!(check(Tdx::any_genuine()).is_ok());
        assert_eq!(log.take(), "");
        assert!(check(Tdx::new().require_mrtd(firmware)).is_ok());
        let said = log.take();
        assert!(
            said.contains("WARN") && said.contains("names MRTD only"),
            "{said}"
        );
        let no_firmware = kernel.clone().require_rtmr2(program.into());
        let whole = no_firmware.clone().require_mrtd(firmware.into());
        // The guest matches the first variant, and the gap is in the second.
        let second = |variant| {
            Tdx::new()
                .allow_variant(whole.clone())
                .allow_variant(variant)
        };
        for (policy, stage, missing) in [
            (ends, "kernel", "RTMR1"),
            (
                Tdx::new().require_rtmr3([0; 48]),
                "firmware",
                "MRTD and RTMR1 and RTMR2",
            ),
            (second(no_firmware), "firmware", "MRTD"),
            (second(kernel).require_mrtd(firmware), "program", "RTMR2"),
        ] {
            assert!(check(policy.clone()).is_ok() && check(policy).is_ok());
            let said = log.take();
            assert_eq!(said.matches("WARN").count(), 1, "{said}");
            assert!(said.contains(&format!("any {stage}")), "{said}");
            assert!(said.contains(&format!("name {missing}, too")), "{said}");
        }
        assert_eq!(check(Tdx::new()), Err(Refusal::NoCriteria));
    });
}
