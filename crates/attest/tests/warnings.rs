//! Tests the warning about test roots. This is a separate binary because the warning is logged only
//! once per process.

use {
    mosaik_attest::{tdx::CollateralStore, testing::Vendor},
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
fn a_test_root_logs_a_warning() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    tracing::subscriber::with_default(subscriber.finish(), || {
        let _store = CollateralStore::new(Vendor::new().anchor());
        let said = log.take();
        assert!(
            said.contains("WARN") && said.contains("TEST ROOT"),
            "{said}"
        );
    });
}
