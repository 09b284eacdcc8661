//! Tests the warnings about permissive policies. This is a separate binary because one warning is
//! logged only once per process.

use {
    chrono::Utc,
    mosaik_attest::{
        Refusal,
        tdx::{CollateralStore, Tdx},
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
fn test_roots_and_firmware_only_policies_log_a_warning() {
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
        let whole = Tdx::new().require_mrtd(firmware).require_rtmr2(program);
        assert!(check(whole).is_ok());
        assert_eq!(log.take(), "");
        assert!(check(Tdx::new().require_mrtd(firmware)).is_ok());
        let said = log.take();
        assert!(
            said.contains("WARN") && said.contains("names MRTD only"),
            "{said}"
        );
        assert_eq!(check(Tdx::new()), Err(Refusal::NoCriteria));
    });
}
