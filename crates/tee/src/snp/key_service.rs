//! [`KeyService`]: fetches the certificates of processors' keys.

use {
    super::{Product, Report, SigningKey},
    core::{fmt, time::Duration},
    mosaik_peers::{
        attestation::http,
        transport::Preset,
        util::{impl_debug, variables},
    },
    parking_lot::Mutex,
    reqwest::{StatusCode, Url},
    std::{fs, sync::Arc},
    tokio::time::{Instant, sleep},
};

const AMD: &str = "https://kdsintf.amd.com";
/// Maximum size of an answer in bytes. A cache may send the whole chain in PEM.
const MAX_ANSWER: usize = 32 << 10;
/// The pause after a status 429 without `Retry-After`. AMD limits identical requests to one in
/// 10 s.
const DEFAULT_PAUSE: Duration = Duration::from_secs(10);
/// The longest pause that a call waits out instead of failing.
const MAX_PAUSE: Duration = Duration::from_secs(15);
/// How many requests a call makes for one certificate while the server asks for pauses.
const MAX_ATTEMPTS: usize = 3;

/// A client of AMD's key distribution service (KDS), or of a cache with the same paths.
///
/// The server need not be trusted, because verifiers check AMD's signature. It learns the
/// processor's id and firmware versions. Clones share the pauses that the server asks for.
#[derive(Clone)]
pub struct KeyService {
    url: Url,
    client: http::Client,
    paused_until: Arc<Mutex<Instant>>,
}

/// Why a certificate was not fetched.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyServiceError {
    /// The server's URL or root certificates are invalid.
    #[error("{0}")]
    Setting(String),
    /// No server is configured, and the preset or the environment rules out AMD's.
    #[error(
        "no key service is configured (AMD's is the default only under the preset `internet`); name \
         one in MOSAIK_KDS_URL, or supply the file that `mosaik attest certificate` writes elsewhere"
    )]
    NotConfigured,
    /// The report is signed with a VLEK, whose certificate AMD gives only to the cloud provider.
    #[error(
        "the report is signed with a cloud provider's key (VLEK), whose certificate only the \
         provider can supply"
    )]
    Vlek,
    /// The report does not contain the processor's id.
    #[error("the host hides the processor's id, which AMD's key service needs")]
    HiddenProcessor,
    /// The report comes from a product line that this version does not know.
    #[error("the processor is not a Milan, Genoa or Turin")]
    UnknownProduct,
    /// The server has asked clients to wait for this much longer.
    #[error("the key service asks for a pause of {} s", .0.as_secs() + 1)]
    Busy(Duration),
    /// The request failed, or the answer is not the certificate for the report.
    #[error("no certificate from the key service at {server}: {why}")]
    Failed {
        /// The server's scheme, host and port.
        server: String,
        /// What happened, for each product line that was tried.
        why: String,
    },
}

impl_debug! { KeyService(.server()) }

impl KeyService {
    /// The environment variable that names the server. The value `off` means none.
    pub const URL_ENV: &str = "MOSAIK_KDS_URL";
    /// The environment variable that names a file with [certificates](Self::with_certificates).
    pub const CA_ENV: &str = "MOSAIK_KDS_CA";

    /// Uses the server at `url`, such as `https://cache.example:8443`.
    pub fn at(url: &str) -> Result<Self, KeyServiceError> {
        Ok(Self {
            url: http::parse_url(url).map_err(KeyServiceError::Setting)?,
            client: http::Client::default(),
            paused_until: Arc::new(Mutex::new(Instant::now())),
        })
    }

    /// Uses the server that [`Self::URL_ENV`] names. If it names none, uses AMD's with
    /// [`Preset::Internet`], and fails with the other presets.
    pub fn from_env(preset: Preset) -> Result<Self, KeyServiceError> {
        let service = match variables::unquoted(Self::URL_ENV) {
            Some(url) if !url.eq_ignore_ascii_case("off") => Self::at(&url)
                .map_err(|why| KeyServiceError::Setting(format!("{}: {why}", Self::URL_ENV))),
            None if preset == Preset::Internet => Self::at(AMD),
            _ => Err(KeyServiceError::NotConfigured),
        };
        service?.with_env_certificates()
    }

    /// Trusts the [certificates](Self::with_certificates) in the file that [`Self::CA_ENV`] names,
    /// if it is set.
    pub fn with_env_certificates(self) -> Result<Self, KeyServiceError> {
        let Some(file) = variables::unquoted(Self::CA_ENV) else {
            return Ok(self);
        };
        let invalid = |why: &dyn fmt::Display| {
            KeyServiceError::Setting(format!("{}={file}: {why}", Self::CA_ENV))
        };
        let certificates = fs::read(&file).map_err(|why| invalid(&why))?;
        self.with_certificates(&certificates)
            .map_err(|why| invalid(&why))
    }

    /// Also trusts these TLS certificates (PEM, or one in DER): authorities, or the server's own.
    pub fn with_certificates(mut self, certificates: &[u8]) -> Result<Self, KeyServiceError> {
        let client = self.client.with_roots(certificates);
        self.client = client.map_err(KeyServiceError::Setting)?;
        Ok(self)
    }

    /// Returns the server's origin. Omits the path and any credentials, since the result is logged.
    fn server(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Returns `report` with the certificate of the key that signed it.
    ///
    /// Waits and tries again if the server asks for a pause of up to 15 s. During a longer one,
    /// calls fail without a request. Each request is limited to 30 s.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn certify(&self, report: &Report) -> Result<Report, KeyServiceError> {
        let mut failures = Vec::new();
        for product in Self::products(report)? {
            let answer = self.get(&report.certificate_path(*product)).await?;
            let answer = answer.map_err(|why| why.to_string());
            match answer.and_then(|body| {
                report
                    .with_certificate(&body)
                    .map_err(|why| why.to_string())
            }) {
                Ok(report) => return Ok(report),
                Err(why) => failures.push(format!("{why} ({})", product.name())),
            }
        }
        Err(KeyServiceError::Failed {
            server: self.server(),
            why: failures.join("; "),
        })
    }

    /// Returns the product lines to ask for, or why no server can have the report's certificate.
    pub(super) fn products(report: &Report) -> Result<&'static [Product], KeyServiceError> {
        match report.products() {
            _ if report.signing_key() != SigningKey::Vcek => Err(KeyServiceError::Vlek),
            _ if report.is_processor_hidden() => Err(KeyServiceError::HiddenProcessor),
            [] => Err(KeyServiceError::UnknownProduct),
            products => Ok(products),
        }
    }

    /// Makes a request, first waiting out any pause that the server has asked for. The outer error
    /// means that a pause was too long, or that the server kept asking for more.
    async fn get(&self, path: &str) -> Result<Result<Vec<u8>, http::Error>, KeyServiceError> {
        // AMD's documentation includes this prefix in the service's address.
        let base = self
            .url
            .as_str()
            .trim_end_matches('/')
            .trim_end_matches("/vcek/v1");
        let pause = || {
            self.paused_until
                .lock()
                .saturating_duration_since(Instant::now())
        };
        for _ in 0..MAX_ATTEMPTS {
            let left = pause();
            if left > MAX_PAUSE {
                break;
            }
            sleep(left).await;
            let answer = self.client.get(&format!("{base}{path}"), MAX_ANSWER).await;
            let asked = match &answer {
                Err(http::Error::Status {
                    status: StatusCode::TOO_MANY_REQUESTS,
                    retry_after,
                }) => retry_after.unwrap_or(DEFAULT_PAUSE),
                Err(http::Error::Status {
                    retry_after: Some(asked),
                    ..
                }) => *asked,
                _ => return Ok(answer.map(|response| response.body)),
            };
            *self.paused_until.lock() = Instant::now() + asked;
        }
        Err(KeyServiceError::Busy(pause()))
    }
}
