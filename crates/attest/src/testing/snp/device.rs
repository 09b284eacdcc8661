//! [`Device`]: a simulated SEV-SNP processor.

use {
    super::{
        Vendor, WORKS,
        vendor::{Key, KeyName, Owner},
    },
    crate::{
        Platform,
        snp::{Firmware, Product},
        tdx::IntoMeasurement,
        tsm::{Error, Source},
    },
    parking_lot::Mutex,
    ring::rand::SystemRandom,
    std::sync::Arc,
};

/// The GUIDs of the entries in a host's certificate table.
const ARK: u128 = 0xc0b4_06a4_a803_4952_9743_3fb6_014c_d0ae;
const ASK: u128 = 0x4ab7_b379_bbac_4fe4_a02f_05ae_f327_c782;
const VCEK: u128 = 0x63da_758d_e664_4564_adc5_f4b9_3be8_accd;
const VLEK: u128 = 0xa807_4bc2_a25a_483e_aae6_39c0_45a0_b8a1;
/// The guest policy: multithreading is allowed, and a reserved bit is set.
const POLICY: u64 = 3 << 16;

/// A simulated processor with one guest. Clones share firmware updates.
///
/// Like many real hosts, its host supplies no certificate by default.
#[derive(Clone)]
pub struct Device {
    vendor: Vendor,
    id: Vec<u8>,
    /// FMC, boot loader, operating system, SNP firmware and microcode.
    versions: Arc<Mutex<[u8; 5]>>,
    report_version: u32,
    measurement: [u8; 48],
    provider: Option<String>,
    is_id_hidden: bool,
    host_certificates: Vec<u8>,
}

impl Device {
    pub(super) fn new(vendor: Vendor, id: Vec<u8>) -> Self {
        let fmc = u8::from(vendor.product() == Product::Turin);
        Self {
            vendor,
            id,
            versions: Arc::new(Mutex::new([fmc, 4, 2, 24, 219])),
            report_version: 3,
            measurement: [0; 48],
            provider: None,
            is_id_hidden: false,
            host_certificates: Vec::new(),
        }
    }

    /// Sets the guest's measurement.
    #[must_use]
    pub fn with_measurement(mut self, measurement: impl IntoMeasurement) -> Self {
        self.measurement = *measurement.into_measurement().as_bytes();
        self
    }

    /// Sets the version of the report format. The default is 3, the first that names the model.
    #[must_use]
    pub const fn with_report_version(mut self, version: u32) -> Self {
        self.report_version = version;
        self
    }

    /// Signs reports with the key of a cloud provider (VLEK).
    #[must_use]
    pub fn with_vlek(mut self, provider: impl Into<String>) -> Self {
        self.provider = Some(provider.into());
        self
    }

    /// Makes the host hide the processor's id.
    #[must_use]
    pub const fn with_hidden_id(mut self) -> Self {
        self.is_id_hidden = true;
        self
    }

    /// Makes the host supply the certificate of the current key. The host does not replace it when
    /// the key changes, so call this last.
    #[must_use]
    pub fn with_host_certificate(mut self) -> Self {
        let (certificate, [root, authority]) = (self.certificate(), self.vendor.chain());
        let entries = match self.provider {
            Some(_) => vec![(VLEK, &certificate[..])],
            None => vec![(ARK, root), (VCEK, &certificate[..]), (ASK, authority)],
        };
        let mut table = vec![0; 24 * (entries.len() + 1)];
        for (index, (guid, content)) in entries.into_iter().enumerate() {
            let place = [table.len(), content.len()].map(|number| (number as u32).to_le_bytes());
            let entry = [&guid.to_be_bytes()[..], place.as_flattened()].concat();
            table[24 * index..][..24].copy_from_slice(&entry);
            table.extend_from_slice(content);
        }
        // The host fills whole pages.
        table.resize(table.len().next_multiple_of(4096), 0);
        self.host_certificates = table;
        self
    }

    /// Installs other firmware, which changes the signing key. Only Turin uses `fmc`.
    pub fn update_firmware(&self, firmware: Firmware, fmc: u8) {
        let fmc = if self.vendor.product() == Product::Turin {
            fmc
        } else {
            0
        };
        let Firmware {
            bootloader,
            tee,
            snp,
            microcode,
        } = firmware;
        *self.versions.lock() = [fmc, bootloader, tee, snp, microcode];
    }

    /// Returns the DER certificate of the current signing key.
    pub fn certificate(&self) -> Vec<u8> {
        let versions = *self.versions.lock();
        self.key(versions).certificate.clone()
    }

    fn key(&self, versions: [u8; 5]) -> Arc<Key> {
        let provider = self.provider.clone().map(Owner::Provider);
        let owner = provider.unwrap_or_else(|| Owner::Processor(self.id.clone()));
        self.vendor.key(KeyName { owner, versions })
    }

    /// Produces a report that carries `report_data`, without a certificate.
    pub fn report(&self, report_data: &[u8; 64]) -> Vec<u8> {
        let versions = *self.versions.lock();
        let [fmc, bootloader, tee, snp, microcode] = versions;
        let (model, firmware) = match self.vendor.product() {
            Product::Milan => ([0x19, 0x01], [bootloader, tee, 0, 0, 0, 0, snp, microcode]),
            Product::Genoa => ([0x19, 0x11], [bootloader, tee, 0, 0, 0, 0, snp, microcode]),
            Product::Turin => (
                [0x1a, 0x02],
                [fmc, bootloader, tee, snp, 0, 0, 0, microcode],
            ),
        };
        let mut report = vec![0; 0x2a0];
        let mut put = |at: usize, field: &[u8]| report[at..][..field.len()].copy_from_slice(field);
        put(0, &self.report_version.to_le_bytes());
        put(8, &POLICY.to_le_bytes());
        put(0x34, &[1]);
        put(0x48, &[u8::from(self.provider.is_some()) << 2]);
        put(0x50, report_data);
        put(0x90, &self.measurement);
        put(0x180, &firmware);
        if self.report_version >= 3 {
            put(0x188, &model);
        }
        if !self.is_id_hidden {
            put(0x1a0, &self.id);
        }
        let signature = self.key(versions).pair.sign(&SystemRandom::new(), &report);
        for number in signature.expect(WORKS).as_ref().chunks(48) {
            report.extend(number.iter().rev().chain(&[0; 24]));
        }
        report.resize(0x4a0, 0);
        report
    }
}

impl Source for Device {
    fn platform(&self) -> Result<Platform, Error> {
        Ok(Platform::Snp)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error> {
        Ok(self.report(report_data))
    }

    fn evidence_with_certificates(
        &self,
        report_data: &[u8; 64],
    ) -> Result<(Vec<u8>, Vec<u8>), Error> {
        Ok((self.report(report_data), self.host_certificates.clone()))
    }
}
