//! [`CollateralService`]: a client of Intel's Provisioning Certification Service (PCS).

use {
    super::supply::Supply,
    crate::{
        attestation::http::{self, Client, Response},
        util::variables,
    },
    core::{fmt, time::Duration},
    mosaik_attest::{
        Refusal,
        tdx::{Answers, Collateral, CollateralStore, Family, MAX_COLLATERAL},
    },
    reqwest::Url,
    std::fs,
};

const INTEL: &str = "https://api.trustedservices.intel.com";
/// The distribution point in Intel's root certificate. Only caches serve this list themselves.
const INTEL_ROOT_LIST: &str = "https://certificates.trustedservices.intel.com/IntelSGXRootCA.der";

/// A server that has collateral: Intel's service, or a cache of it (PCCS).
///
/// Nodes [fetch collateral](super#collateral) without any code. Use this type to choose the server
/// in code, or to fetch collateral for another machine.
///
/// ```no_run
/// use mosaik::tdx::{CollateralService, CollateralStore};
///
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// CollateralService::at("https://pccs.internal:8081")?
///     .with_certificates(&std::fs::read("pccs.crt")?)?
///     .supply(CollateralStore::shared());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct CollateralService {
    base: Url,
    root_list: Option<Url>,
    is_early: bool,
    client: Client,
}

/// Why a [`CollateralService`] cannot be used, or gave no collateral.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FetchError {
    /// A URL, a certificate or an environment variable is invalid.
    #[error("{0}")]
    Setting(String),
    /// A request failed. Trying again may succeed.
    #[error("{url}: {why}")]
    #[non_exhaustive]
    Request {
        /// What was requested, without credentials.
        url: String,
        /// What went wrong.
        why: String,
        /// The HTTP status, if the server answered with an error. 404 means an unknown family.
        status: Option<u16>,
        /// How long the server asked clients to wait.
        retry_after: Option<Duration>,
    },
    /// The server answered, but not with usable collateral for the family.
    #[error("the server's answer is unusable: {0}")]
    Answer(Refusal),
}

impl CollateralService {
    /// The environment variable with the URL of the server. The value `off` means none.
    pub const URL_ENV: &str = "MOSAIK_PCCS_URL";
    /// The environment variable that names a file with [certificates](Self::with_certificates).
    pub const CA_ENV: &str = "MOSAIK_PCCS_CA";

    /// Returns Intel's public service.
    pub fn intel() -> Self {
        Self::at(INTEL).expect("Intel's URLs are valid")
    }

    /// Returns the server at `url`. The URL may end in `/sgx/certification/v4/`, as it does in the
    /// configuration of Intel's tools. Plain HTTP works too, because Intel signs the content.
    pub fn at(url: &str) -> Result<Self, FetchError> {
        let mut base = http::parse_url(url).map_err(FetchError::Setting)?;
        let path = base.path().trim_end_matches('/');
        let path = path.trim_end_matches("/sgx/certification/v4");
        let path = path.trim_end_matches("/tdx/certification/v4").to_owned();
        base.set_path(&path);
        let is_intel = base.origin().ascii_serialization() == INTEL;
        let service = Self {
            base,
            root_list: None,
            is_early: false,
            client: Client::default(),
        };
        if is_intel {
            return service.with_root_list(INTEL_ROOT_LIST);
        }
        Ok(service)
    }

    /// Returns the server that the environment names, or else `default`, with the certificates that
    /// the environment names. Returns `None` if the URL is `off`.
    pub fn from_env(default: Option<Self>) -> Result<Option<Self>, FetchError> {
        let invalid = |why| FetchError::Setting(format!("{}: {why}", Self::URL_ENV));
        let service = match variables::unquoted(Self::URL_ENV) {
            Some(url) if url.eq_ignore_ascii_case("off") => None,
            Some(url) => Some(Self::at(&url).map_err(invalid)?),
            None => default,
        };
        service.map(Self::with_env_certificates).transpose()
    }

    /// Trusts the [certificates](Self::with_certificates) in the file that `MOSAIK_PCCS_CA` names,
    /// if it is set.
    pub fn with_env_certificates(self) -> Result<Self, FetchError> {
        let Some(file) = variables::unquoted(Self::CA_ENV) else {
            return Ok(self);
        };
        let invalid =
            |why: &dyn fmt::Display| FetchError::Setting(format!("{}={file}: {why}", Self::CA_ENV));
        let certificates = fs::read(&file).map_err(|why| invalid(&why))?;
        let service = self.with_certificates(&certificates);
        service.map_err(|why| invalid(&why))
    }

    /// Trusts these certificates (PEM, or one in DER) for HTTPS, in addition to the public
    /// authorities. Each is an authority, or the server's own self-signed certificate.
    pub fn with_certificates(mut self, certificates: &[u8]) -> Result<Self, FetchError> {
        let client = self.client.with_roots(certificates);
        self.client = client.map_err(FetchError::Setting)?;
        Ok(self)
    }

    /// Gets the root's revocation list from `url`. A mirror of Intel's service needs this, because
    /// Intel publishes that list elsewhere.
    pub fn with_root_list(mut self, url: &str) -> Result<Self, FetchError> {
        self.root_list = Some(http::parse_url(url).map_err(FetchError::Setting)?);
        Ok(self)
    }

    /// Asks for Intel's newest set of collateral, which demands security updates months before the
    /// standard set does. A store that has taken it refuses the standard set until that catches up.
    #[must_use]
    pub const fn with_early_updates(mut self) -> Self {
        self.is_early = true;
        self
    }

    /// Sets the time limit of each of the four requests for a family. The default is 30 s.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.client = self.client.with_timeout(timeout);
        self
    }

    /// Makes nodes fetch and renew the collateral of `store` from this server, whatever their
    /// preset and the environment say.
    pub fn supply(self, store: &CollateralStore) {
        Supply::of(store).choose(Some(self));
    }

    /// Keeps nodes from fetching collateral for `store` from any server.
    pub fn never_supply(store: &CollateralStore) {
        Supply::of(store).choose(None);
    }

    /// Fetches a family's collateral, in one attempt. Its signatures and dates are checked when it
    /// is [added](CollateralStore::add) to a store.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn fetch(&self, family: Family) -> Result<Collateral, FetchError> {
        let update = if self.is_early { "early" } else { "standard" };
        let (fmspc, authority) = (family.to_string().to_uppercase(), family.authority());
        let levels = self.url("tdx", "tcb", &format!("fmspc={fmspc}&update={update}"));
        // This goes first and alone, so that an unknown family or an outage costs one request.
        let levels = self.get(levels).await?;
        let enclave = self.url("tdx", "qe/identity", &format!("update={update}"));
        let list = self.url("sgx", "pckcrl", &format!("ca={authority}&encoding=der"));
        let root_list = self.root_list.clone();
        let root_list = root_list.unwrap_or_else(|| self.url("sgx", "rootcacrl", ""));
        let [enclave, list, root_list] =
            [enclave, list, root_list].map(|url| Box::pin(self.get(url)));
        let (enclave, list, root_list) = tokio::try_join!(enclave, list, root_list)?;
        let answers = Answers {
            levels: body_and_chain(&levels, "TCB-Info-Issuer-Chain")?,
            enclave: body_and_chain(&enclave, "SGX-Enclave-Identity-Issuer-Chain")?,
            revocations: body_and_chain(&list, "SGX-PCK-CRL-Issuer-Chain")?,
            root_revocations: &root_list.body,
        };
        let collateral = answers.parse().map_err(FetchError::Answer)?;
        if collateral.processors() != family {
            let why = Refusal::NoCollateral(family.to_string());
            return Err(FetchError::Answer(why));
        }
        Ok(collateral)
    }

    fn url(&self, platform: &str, document: &str, query: &str) -> Url {
        let (mut url, base) = (self.base.clone(), self.base.path().trim_end_matches('/'));
        url.set_path(&format!("{base}/{platform}/certification/v4/{document}"));
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        url
    }

    async fn get(&self, url: Url) -> Result<Response, FetchError> {
        let answer = self.client.get(url.as_str(), MAX_COLLATERAL).await;
        answer.map_err(|error| {
            let (status, retry_after) = match error {
                http::Error::Status {
                    status,
                    retry_after,
                } => (Some(status.as_u16()), retry_after),
                _ => (None, None),
            };
            FetchError::Request {
                url: without_credentials(&url),
                why: error.to_string(),
                status,
                retry_after,
            }
        })
    }
}

/// Shows the server's URL, without credentials.
impl fmt::Display for CollateralService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&without_credentials(&self.base))
    }
}

impl fmt::Debug for CollateralService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CollateralService({self})")
    }
}

fn without_credentials(url: &Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), url.path())
}

/// Returns an answer's body and the certificate chain in its header `name`. Older caches put
/// `SGX-` before every such name.
fn body_and_chain<'a>(answer: &'a Response, name: &str) -> Result<(&'a [u8], &'a str), FetchError> {
    let chain = (answer.header(name)).or_else(|| answer.header(&format!("SGX-{name}")));
    let missing = || Refusal::Malformed(format!("the header {name} is missing"));
    let chain = chain.ok_or_else(missing).map_err(FetchError::Answer)?;
    Ok((&answer.body, chain))
}
