//! [`Device`]: a simulated TDX processor.

use {
    super::{
        Vendor,
        vendor::{ENCLAVE_SIGNER, sign},
    },
    crate::{
        KeyOrigin, Platform, Statement, Ticket,
        tdx::{IntoMeasurement, Measurement},
        tsm::{Error, Source},
    },
    chrono::{DateTime, TimeDelta, Utc},
    core::time::Duration,
    dcap_qvl::{
        INTEL_QE_VENDOR_ID,
        quote::{
            AuthData, AuthDataV4, CertificationData, Data, EnclaveReport, Header,
            QEReportCertificationData, Quote, Report, TDReport10,
        },
    },
    mosaik_primitives::Digest,
    parity_scale_codec::Encode,
    parking_lot::Mutex,
    rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256},
    ring::digest::{SHA256, digest},
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        thread,
    },
};

/// Default guest attributes: only `SEPT_VE_DISABLE` is set.
const ATTRIBUTES: u64 = 1 << 28;
/// The extended processor features available to the guest (XFAM).
const FEATURES: [u8; 8] = [0xe7, 0x02, 0x06, 0, 0, 0, 0, 0];

/// A simulated processor with one guest, whose measurements can be set freely.
///
/// Clones are the same processor: they take turns to make quotes, and count them together.
#[derive(Clone)]
pub struct Device {
    vendor: Vendor,
    serial: u64,
    /// The processor's own key, which signs the quoting enclave's report.
    key: Arc<KeyPair>,
    /// The quoting enclave's key, which signs quotes.
    enclave_key: Arc<KeyPair>,
    certificates: String,
    measurements: [Measurement; 5],
    attributes: u64,
    enclave_signer: [u8; 32],
    enclave_version: u16,
    quote_time: Duration,
    /// Held while a quote is made.
    driver: Arc<Mutex<()>>,
    quotes_made: Arc<AtomicUsize>,
}

impl Device {
    pub(super) fn new(vendor: Vendor, serial: u64) -> Self {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .expect("the operating system provides entropy");
        let enclave_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .expect("the operating system provides entropy");
        Self {
            certificates: vendor.certify(serial, &key),
            vendor,
            serial,
            key: Arc::new(key),
            enclave_key: Arc::new(enclave_key),
            measurements: [Measurement::new([0; 48]); 5],
            attributes: ATTRIBUTES,
            enclave_signer: ENCLAVE_SIGNER,
            enclave_version: 4,
            quote_time: Duration::ZERO,
            driver: Arc::default(),
            quotes_made: Arc::default(),
        }
    }

    /// Returns the vendor that created this device.
    pub const fn vendor(&self) -> &Vendor {
        &self.vendor
    }

    /// Creates an encoded ticket for `peer`, valid for one day from `now`. It states that the peer has
    /// generated its key.
    pub fn ticket(&self, peer: [u8; 32], network: Digest, now: DateTime<Utc>) -> Vec<u8> {
        let (ends, origin) = (now + TimeDelta::days(1), KeyOrigin::Generated);
        let statement = Statement::new(peer, network, now, now, ends, origin);
        let quote = self.quote(&statement.report_data(Platform::Tdx));
        let ticket = Ticket::new(Platform::Tdx, statement, quote);
        ticket.expect("its quotes are short").encode()
    }

    /// Returns the serial number of the device's certificate, for use in revocation lists.
    pub const fn serial(&self) -> u64 {
        self.serial
    }

    /// Sets the guest's MRTD.
    #[must_use]
    pub fn with_mrtd(mut self, mrtd: impl IntoMeasurement) -> Self {
        self.measurements[0] = mrtd.into_measurement();
        self
    }

    /// Sets the guest's RTMR with the given index (0 to 3).
    #[must_use]
    pub fn with_rtmr(mut self, index: usize, rtmr: impl IntoMeasurement) -> Self {
        self.measurements[index + 1] = rtmr.into_measurement();
        self
    }

    /// Sets the guest's attributes, as the TDX module defines them.
    #[must_use]
    pub const fn with_attributes(mut self, attributes: u64) -> Self {
        self.attributes = attributes;
        self
    }

    /// Sets the signer and version of the quoting enclave.
    #[must_use]
    pub const fn with_enclave(mut self, signer: [u8; 32], version: u16) -> Self {
        self.enclave_signer = signer;
        self.enclave_version = version;
        self
    }

    /// Makes each quote block for `time`. Quotes are made one at a time, as in Linux's driver,
    /// where each takes about a second. By default they take no time.
    #[must_use]
    pub const fn with_quote_time(mut self, time: Duration) -> Self {
        self.quote_time = time;
        self
    }

    /// Returns how many quotes this device and its clones have made.
    pub fn quotes_made(&self) -> usize {
        self.quotes_made.load(Ordering::Acquire)
    }

    /// Returns the default signer and version of the quoting enclave.
    pub const fn genuine_enclave() -> ([u8; 32], u16) {
        (ENCLAVE_SIGNER, 4)
    }

    /// Produces a quote that carries `report_data`.
    pub fn quote(&self, report_data: &[u8; 64]) -> Vec<u8> {
        let _turn = self.driver.lock();
        thread::sleep(self.quote_time);
        self.quotes_made.fetch_add(1, Ordering::AcqRel);
        let header = Header {
            version: 4,
            attestation_key_type: 2,
            tee_type: 0x81,
            qe_svn: 0,
            pce_svn: 0,
            qe_vendor_id: INTEL_QE_VENDOR_ID,
            user_data: [0; 20],
        };
        // Byte 0 is the TDX module's security version, and byte 1 its major version.
        let mut module = [3; 16];
        module[..2].copy_from_slice(&[4, 1]);
        let [mrtd, rtmr0, rtmr1, rtmr2, rtmr3] = self.measurements.map(|one| *one.as_bytes());
        let report = TDReport10 {
            tee_tcb_svn: module,
            mr_seam: [0; 48],
            mr_signer_seam: [0; 48],
            seam_attributes: [0; 8],
            td_attributes: self.attributes.to_le_bytes(),
            xfam: FEATURES,
            mr_td: mrtd,
            mr_config_id: [0; 48],
            mr_owner: [0; 48],
            mr_owner_config: [0; 48],
            rt_mr0: rtmr0,
            rt_mr1: rtmr1,
            rt_mr2: rtmr2,
            rt_mr3: rtmr3,
            report_data: *report_data,
        };
        let signature = sign(&self.enclave_key, &(header, report).encode());
        let certification = self.vouch();
        let quote = Quote {
            header,
            report: Report::TD10(report),
            auth_data: AuthData::V4(AuthDataV4 {
                ecdsa_signature: signature,
                ecdsa_attestation_key: self.enclave_public_key(),
                certification_data: CertificationData {
                    cert_type: 6,
                    body: Data::new(Vec::new()),
                },
                qe_report_data: certification,
            }),
        };
        quote.encode()
    }

    /// Returns the key's two coordinates, without the SEC 1 prefix byte.
    fn enclave_public_key(&self) -> [u8; 64] {
        let key = self.enclave_key.public_key_raw();
        key[1..].try_into().expect("a P-256 point has 65 bytes")
    }

    /// Builds the quoting enclave's report and signs it with the processor's key.
    fn vouch(&self) -> QEReportCertificationData {
        let extra = vec![0x20; 32];
        let named = [&self.enclave_public_key()[..], &extra].concat();
        let mut report_data = [0; 64];
        report_data[..32].copy_from_slice(digest(&SHA256, &named).as_ref());
        let mut attributes = [0; 16];
        attributes[0] = 0x11;
        let report = EnclaveReport {
            cpu_svn: [3; 16],
            misc_select: 0,
            reserved1: [0; 28],
            attributes,
            mr_enclave: [0xee; 32],
            reserved2: [0; 32],
            mr_signer: self.enclave_signer,
            reserved3: [0; 96],
            isv_prod_id: 2,
            isv_svn: self.enclave_version,
            reserved4: [0; 60],
            report_data,
        };
        let report = report.encode();
        QEReportCertificationData {
            qe_report_signature: sign(&self.key, &report),
            qe_report: report.try_into().expect("an enclave report has 384 bytes"),
            qe_auth_data: Data::new(extra),
            certification_data: CertificationData {
                cert_type: 5,
                body: Data::new(self.certificates.clone().into_bytes()),
            },
        }
    }
}

impl Source for Device {
    fn platform(&self) -> Result<Platform, Error> {
        Ok(Platform::Tdx)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error> {
        Ok(self.quote(report_data))
    }
}
