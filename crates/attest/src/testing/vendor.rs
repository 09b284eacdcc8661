//! [`Vendor`]: issues certificates and collateral for simulated processors.

use {
    super::{CollateralServer, Device, der},
    crate::{
        Refusal,
        chain::{Certificate, to_pem},
        tdx::{Collateral, TrustAnchor},
    },
    chrono::{DateTime, SecondsFormat, TimeDelta, Utc},
    dcap_qvl::{QuoteCollateralV3, TcbStatus},
    rcgen::{
        BasicConstraints, CertificateParams, CertificateRevocationListParams, CustomExtension,
        DnType, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
        RevokedCertParams, SerialNumber, date_time_ymd,
    },
    ring::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
    },
    serde::{Deserialize, Serialize},
    serde_json::json,
    std::{
        io,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
        time::Duration,
    },
};

/// The processor family id (FMSPC) of simulated devices, unless the vendor sets another.
const FAMILY: [u8; 6] = [0x50, 0x80, 0x6f, 0, 0, 0];
/// The signer identity (MRSIGNER) of the quoting enclave.
pub(super) const ENCLAVE_SIGNER: [u8; 32] = [0xdc; 32];
const AUTHORITY_SERIAL: u64 = 2;
/// The evaluation number of the standard set.
const STANDARD: u32 = 17;
/// The firmware version of simulated devices, unless the vendor sets another.
const FIRMWARE: u8 = 3;

/// A vendor of simulated processors. Clones share their keys.
///
/// Its collateral resembles Intel's: every revocation list has the number 1, and the TCB levels
/// have fixed dates, of which the default one is 2024-03-13.
#[derive(Clone)]
pub struct Vendor {
    inner: Arc<Inner>,
    family: [u8; 6],
    firmware: u8,
}

struct Inner {
    root: Signer,
    authority: Signer,
    /// Signs the TCB info and the quoting enclave's identity.
    publisher: Signer,
    next_serial: AtomicU64,
}

/// A key and its certificate.
struct Signer {
    issuer: Issuer<'static, KeyPair>,
    certificate: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    /// The key and the certificate of the root, the authority and the publisher, in hexadecimal.
    signers: [(String, String); 3],
    next_serial: u64,
}

/// The contents of the collateral that a vendor publishes.
#[derive(Clone, Debug)]
pub struct Publication {
    /// The start of the validity period.
    pub starts: DateTime<Utc>,
    /// The end of the validity period.
    pub ends: DateTime<Utc>,
    /// The evaluation number, which Intel raises with each round of security updates.
    pub number: u32,
    /// The status of processors with firmware version [`Publication::firmware`] or newer.
    ///
    /// If it is `OutOfDate`, each number above 17 adds a level for the next firmware version, and
    /// the highest level is up to date. There is at least one such level.
    pub status: TcbStatus,
    /// The lowest processor firmware version for which the collateral gives a status.
    pub firmware: u8,
    /// The lowest quoting enclave version for which the collateral gives a status.
    pub enclave: u16,
    /// Serial numbers of processors that are revoked ([`Device::serial`]).
    pub revoked: Vec<u64>,
    /// Whether the authority that certifies processors is revoked.
    pub is_authority_revoked: bool,
}

impl Publication {
    /// Creates a publication that reports devices as up to date, valid from one hour before `now`
    /// until 30 days after.
    pub fn at(now: DateTime<Utc>) -> Self {
        Self {
            starts: now - TimeDelta::hours(1),
            ends: now + TimeDelta::days(30),
            number: STANDARD,
            status: TcbStatus::UpToDate,
            firmware: FIRMWARE,
            enclave: 4,
            revoked: Vec::new(),
            is_authority_revoked: false,
        }
    }

    /// Like [`Publication::at`], but the set that the vendor publishes ahead of time. It has the
    /// number 20 and finds devices out of date unless their [firmware](Vendor::with_firmware) is 6.
    pub fn early(now: DateTime<Utc>) -> Self {
        Self {
            number: STANDARD + 3,
            status: TcbStatus::OutOfDate,
            ..Self::at(now)
        }
    }
}

/// The `expect` message for generating keys and certificates, which can fail only if the
/// system provides no randomness.
const WORKS: &str = "test certificates can be generated";

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(2049, 12, 31);
    params.use_authority_key_identifier_extension = true;
    params
}

fn authority(name: &str, serial: u64) -> CertificateParams {
    let mut params = named(name);
    params.serial_number = Some(serial.into());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Returns the parameters of the root, the authority and the publisher.
fn roles() -> [CertificateParams; 3] {
    let mut publisher = named("Publications of a vendor in software");
    publisher.serial_number = Some(3.into());
    publisher.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    [
        authority("Root of a vendor in software", 1),
        authority("Processors in software", AUTHORITY_SERIAL),
        publisher,
    ]
}

impl Signer {
    /// Generates a key and has `parent`, or the key itself, certify it.
    fn generate(params: CertificateParams, parent: Option<&Self>) -> Self {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect(WORKS);
        let certificate = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer),
            None => params.self_signed(&key),
        };
        Self {
            certificate: certificate.expect(WORKS).der().to_vec(),
            issuer: Issuer::new(params, key),
        }
    }

    fn save(&self) -> (String, String) {
        let key = self.issuer.key().serialized_der();
        (hex::encode(key), hex::encode(&self.certificate))
    }

    fn restore(params: CertificateParams, (key, certificate): &(String, String)) -> Option<Self> {
        let (key, certificate) = (hex::decode(key).ok()?, hex::decode(certificate).ok()?);
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&key.into(), &PKCS_ECDSA_P256_SHA256);
        let key = key.ok()?;
        (Certificate::read(&certificate)?.key() == key.public_key_raw()).then(|| Self {
            issuer: Issuer::new(params, key),
            certificate,
        })
    }
}

/// Signs `message` and returns fixed-width `r` and `s`, as Intel's formats require.
pub(super) fn sign(key: &KeyPair, message: &[u8]) -> [u8; 64] {
    let random = SystemRandom::new();
    let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
    let key = EcdsaKeyPair::from_pkcs8(algorithm, key.serialized_der(), &random).expect(WORKS);
    let signature = key.sign(&random, message).expect(WORKS);
    signature
        .as_ref()
        .try_into()
        .expect("a P-256 signature has 64 bytes")
}

impl Default for Vendor {
    fn default() -> Self {
        Self::new()
    }
}

impl Vendor {
    /// Creates a vendor with fresh random keys.
    pub fn new() -> Self {
        let [root, authority, publisher] = roles();
        let root = Signer::generate(root, None);
        Self::of(Inner {
            authority: Signer::generate(authority, Some(&root)),
            publisher: Signer::generate(publisher, Some(&root)),
            root,
            next_serial: AtomicU64::new(100),
        })
    }

    fn of(inner: Inner) -> Self {
        Self {
            inner: Arc::new(inner),
            family: FAMILY,
            firmware: FIRMWARE,
        }
    }

    /// Returns this vendor, but with devices and collateral of another family (FMSPC).
    #[must_use]
    pub fn with_family(&self, family: [u8; 6]) -> Self {
        Self {
            family,
            ..self.clone()
        }
    }

    /// Returns this vendor, but with devices that have this firmware version (at most 127) instead
    /// of 3.
    #[must_use]
    pub fn with_firmware(&self, firmware: u8) -> Self {
        Self {
            firmware,
            ..self.clone()
        }
    }

    /// Serializes the vendor's certificates and **secret keys**, for use in another process.
    pub fn save(&self) -> String {
        let inner = &self.inner;
        let saved = Saved {
            signers: [&inner.root, &inner.authority, &inner.publisher].map(Signer::save),
            next_serial: inner.next_serial.load(Ordering::Relaxed),
        };
        serde_json::to_string(&saved).expect("serializing text and numbers cannot fail")
    }

    /// Restores the output of [`Vendor::save`]. The vendor has the same [anchor](Vendor::anchor).
    ///
    /// Each copy numbers its [devices](Vendor::device) independently. To give every process a
    /// distinct processor, use [`Vendor::device_numbered`].
    pub fn restore(saved: &str) -> Result<Self, Refusal> {
        let saved: Saved = serde_json::from_str(mosaik_primitives::text::strip_bom(saved))
            .map_err(|why| Refusal::Malformed(format!("saved vendor: {why}")))?;
        let signer = |params, index: usize| {
            Signer::restore(params, &saved.signers[index]).ok_or_else(|| {
                Refusal::Malformed("saved vendor: a key or a certificate is damaged".into())
            })
        };
        let [root, authority, publisher] = roles();
        Ok(Self::of(Inner {
            root: signer(root, 0)?,
            authority: signer(authority, 1)?,
            publisher: signer(publisher, 2)?,
            next_serial: AtomicU64::new(saved.next_serial),
        }))
    }

    /// Returns the trust anchor that a policy needs to accept this vendor's devices.
    pub fn anchor(&self) -> TrustAnchor {
        TrustAnchor::Test(self.inner.root.certificate.clone())
    }

    /// Creates a simulated processor.
    pub fn device(&self) -> Device {
        let serial = self.inner.next_serial.fetch_add(1, Ordering::Relaxed);
        self.device_numbered(serial)
    }

    /// Creates the simulated processor with this [serial number](Device::serial), which also
    /// determines its processor id. [`Vendor::device`] counts up from 100.
    pub fn device_numbered(&self, serial: u64) -> Device {
        Device::new(self.clone(), serial)
    }

    /// Issues a processor certificate and returns its full chain in PEM.
    pub(super) fn certify(&self, serial: u64, key: &KeyPair) -> String {
        let mut params = named("A processor in software");
        params.serial_number = Some(serial.into());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let processor = der::Processor {
            id: u128::from(serial).to_be_bytes(),
            family: self.family,
            firmware: self.firmware,
        };
        let extension = CustomExtension::from_oid_content(&der::EXTENSION, processor.encode());
        params.custom_extensions.push(extension);
        let own = params
            .signed_by(key, &self.inner.authority.issuer)
            .expect(WORKS);
        to_pem(&[
            own.der(),
            &self.inner.authority.certificate,
            &self.inner.root.certificate,
        ])
    }

    /// Starts a server on loopback that serves `publication`.
    pub fn serve(&self, publication: &Publication) -> io::Result<CollateralServer> {
        let server = CollateralServer::start()?;
        server.publish(self.publish(publication));
        Ok(server)
    }

    /// Signs `publication` and returns it as collateral.
    pub fn publish(&self, publication: &Publication) -> Collateral {
        let Inner {
            root,
            authority,
            publisher,
            ..
        } = &*self.inner;
        let revoke =
            |serials: &[u64], signer: &Signer| revocations(publication, serials, &signer.issuer);
        let authorities: &[u64] = if publication.is_authority_revoked {
            &[AUTHORITY_SERIAL]
        } else {
            &[]
        };
        let (levels, enclave) = (levels(publication, self.family), enclave(publication));
        let sign = |text: &str| sign(publisher.issuer.key(), text.as_bytes()).to_vec();
        let chain = to_pem(&[&publisher.certificate, &root.certificate]);
        let published = QuoteCollateralV3 {
            pck_crl_issuer_chain: to_pem(&[&authority.certificate, &root.certificate]),
            root_ca_crl: revoke(authorities, root),
            pck_crl: revoke(&publication.revoked, authority),
            tcb_info_issuer_chain: chain.clone(),
            tcb_info_signature: sign(&levels),
            tcb_info: levels,
            qe_identity_issuer_chain: chain,
            qe_identity_signature: sign(&enclave),
            qe_identity: enclave,
            pck_certificate_chain: None,
        };
        Collateral::new(published).expect("the test collateral parses")
    }
}

fn revocations(
    publication: &Publication,
    serials: &[u64],
    issuer: &Issuer<'_, KeyPair>,
) -> Vec<u8> {
    let moment = |time: DateTime<Utc>| {
        let seconds = time.timestamp().try_into().unwrap_or_default();
        date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds)
    };
    let starts = moment(publication.starts);
    // A list is no longer valid at its last second, whereas the other parts are.
    let ends = moment(publication.ends.max(publication.starts) + TimeDelta::seconds(1));
    let revoke = |serial: &u64| RevokedCertParams {
        serial_number: SerialNumber::from(*serial),
        revocation_time: starts,
        reason_code: None,
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: starts,
        next_update: ends,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(revoke).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(issuer).expect(WORKS).der().to_vec()
}

fn date(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Returns the date of the level for a firmware version.
fn dated(firmware: u8) -> String {
    let default = DateTime::from_timestamp(1_710_288_000, 0).unwrap_or_default();
    date(default + TimeDelta::days(60 * (i64::from(firmware) - i64::from(FIRMWARE))))
}

/// Builds the TCB info JSON, which maps firmware versions to a security status.
fn levels(publication: &Publication, family: [u8; 6]) -> String {
    let zeros = "00".repeat(48);
    let versions = |first: [u8; 2], rest: u8| -> Vec<_> {
        let all = first.into_iter().chain([rest; 14]);
        all.map(|svn| json!({ "svn": svn })).collect()
    };
    let updates = match publication.status {
        TcbStatus::OutOfDate => publication.number.saturating_sub(STANDARD).clamp(1, 16) as u8,
        _ => 0,
    };
    let newest = publication.firmware.saturating_add(updates);
    let level = |firmware| {
        let is_updated = updates > 0 && firmware == newest;
        let status = if is_updated {
            TcbStatus::UpToDate
        } else {
            publication.status
        };
        let advisories: &[&str] = match status {
            TcbStatus::UpToDate => &[],
            _ => &["SOFTWARE-SA-00001"],
        };
        json!({
            "tcb": {
                "sgxtcbcomponents": versions([firmware; 2], firmware),
                "pcesvn": 11,
                "tdxtcbcomponents": versions([4, 0], FIRMWARE),
            },
            "tcbDate": dated(firmware), "tcbStatus": status, "advisoryIDs": advisories,
        })
    };
    let levels: Vec<_> = (publication.firmware..=newest).rev().map(level).collect();
    json!({
        "id": "TDX", "version": 3,
        "issueDate": date(publication.starts), "nextUpdate": date(publication.ends),
        "fmspc": hex::encode_upper(family), "pceId": "0000", "tcbType": 0,
        "tcbEvaluationDataNumber": publication.number,
        "tdxModule": {
            "mrsigner": zeros, "attributes": "00".repeat(8), "attributesMask": "FF".repeat(8),
        },
        "tdxModuleIdentities": [{
            "id": "TDX_01",
            "mrsigner": zeros, "attributes": "00".repeat(8), "attributesMask": "FF".repeat(8),
            "tcbLevels": [{
                "tcb": { "isvsvn": 4 }, "tcbDate": dated(newest), "tcbStatus": "UpToDate",
            }],
        }],
        "tcbLevels": levels,
    })
    .to_string()
}

/// Builds the JSON identity of the genuine quoting enclave.
fn enclave(publication: &Publication) -> String {
    json!({
        "id": "TD_QE", "version": 2,
        "issueDate": date(publication.starts), "nextUpdate": date(publication.ends),
        "tcbEvaluationDataNumber": publication.number,
        "miscselect": "00000000", "miscselectMask": "FFFFFFFF",
        "attributes": "11000000000000000000000000000000",
        "attributesMask": "FBFFFFFFFFFFFFFF0000000000000000",
        "mrsigner": hex::encode_upper(ENCLAVE_SIGNER), "isvprodid": 2,
        "tcbLevels": [{
            "tcb": { "isvsvn": publication.enclave },
            "tcbDate": dated(FIRMWARE), "tcbStatus": "UpToDate",
        }],
    })
    .to_string()
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::tdx::{Quote, Requirements, verify},
        dcap_qvl::quote::{AuthData, Data, Report, TDReport15},
        parity_scale_codec::Encode,
        ring::digest::{SHA256, digest},
    };

    /// Returns a quote of version 5, which alone can name a service guest.
    fn quote_with_service_guest(vendor: &Vendor, attributes: u64) -> Quote {
        let quote = vendor.device().with_attributes(attributes).quote(&[0; 64]);
        let mut quote = dcap_qvl::quote::Quote::parse(&quote).unwrap();
        let base = *quote.report.as_td10().unwrap();
        quote.header.version = 5;
        quote.report = Report::TD15(TDReport15 {
            base,
            tee_tcb_svn2: base.tee_tcb_svn,
            mr_service_td: [9; 48],
        });
        let signed = quote.encode()[..quote.signed_length()].to_vec();
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let AuthData::V4(signatures) = &mut quote.auth_data else {
            panic!("devices write version 4");
        };
        signatures.ecdsa_signature = sign(&key, &signed);
        signatures.ecdsa_attestation_key = key.public_key_raw()[1..].try_into().unwrap();
        let enclave = &mut signatures.qe_report_data;
        let named = [&key.public_key_raw()[1..], &enclave.qe_auth_data.data].concat();
        enclave.qe_report[320..352].copy_from_slice(digest(&SHA256, &named).as_ref());
        enclave.qe_report_signature = sign(&key, &enclave.qe_report);
        enclave.certification_data.body = Data::new(vendor.certify(1, &key).into());
        Quote::parse(&quote.encode()).unwrap()
    }

    #[test]
    fn allowing_a_service_guest_allows_nothing_else() {
        let (vendor, now) = (Vendor::new(), Utc::now());
        let collateral = vendor.publish(&Publication::at(now));
        let service = || Requirements::DEFAULT.allow_service_guest();
        for (attributes, requirements, expected) in [
            (1 << 28, Requirements::DEFAULT, Err(Refusal::ServiceGuest)),
            (1 << 28, service(), Ok(1 << 28)),
            (1 << 28 | 1 << 17, service(), Ok(1 << 28 | 1 << 17)),
            (0, service(), Err(Refusal::MemoryFaults)),
            (1 << 29, service(), Err(Refusal::Migratable)),
            (1, service(), Err(Refusal::Debug)),
        ] {
            let quote = quote_with_service_guest(&vendor, attributes);
            let claims = verify(&quote, &collateral, &vendor.anchor(), now, &requirements);
            assert_eq!(claims.map(|claims| claims.attributes), expected);
        }
    }
}
