//! [`Client`]: bounded HTTP requests to a processor vendor's service or a cache of it.
//!
//! The client makes one attempt and follows no redirect. Retrying is left to the caller, and so is
//! checking the content, which the vendor signs.

#![cfg_attr(
    not(feature = "tdx"),
    allow(dead_code, reason = "SEV-SNP uses only a part")
)]

use {
    crate::transport::proxy::Proxies,
    chrono::{DateTime, Utc},
    core::{fmt::Write as _, time::Duration},
    iroh::tls::{CaTlsConfig, default_provider},
    mosaik_primitives::text::decode,
    reqwest::{
        StatusCode, Url,
        header::{HeaderMap, RETRY_AFTER},
        redirect,
    },
    rustls::{
        ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    },
    rustls_pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    std::sync::Arc,
};

/// Default time limit of a request, from connecting to the last byte.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is honoured, so that one bad answer cannot stop renewals.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(1);

/// Makes GET requests, through the proxy that the environment names unless the server is on
/// loopback. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    roots: Arc<[CertificateDer<'static>]>,
    timeout: Duration,
}

/// An answer with the status 200.
#[derive(Debug)]
pub struct Response {
    headers: HeaderMap,
    pub body: Vec<u8>,
}

/// Why a request failed. The text does not contain the URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The URL or the proxy is invalid, or the connection failed.
    #[error("{0}")]
    Failed(String),
    #[error("no complete answer within {0:?}")]
    Timeout(Duration),
    #[error("the answer is longer than {0} bytes")]
    TooLarge(usize),
    /// The status is not 200.
    #[error("the server answered {status}")]
    Status {
        status: StatusCode,
        /// How long the server asks clients to wait, at most an hour.
        retry_after: Option<Duration>,
    },
}

impl Default for Client {
    fn default() -> Self {
        Self {
            roots: Arc::new([]),
            timeout: TIMEOUT,
        }
    }
}

impl Client {
    /// Trusts these certificates (PEM, or one in DER) in addition to the public authorities. Each
    /// may be an authority or the server's own certificate.
    pub fn with_roots(mut self, certificates: &[u8]) -> Result<Self, String> {
        // DER is not text.
        let pem = decode(certificates).unwrap_or_default();
        let roots: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        let mut roots = roots.map_err(|why| format!("the PEM text is damaged: {why}"))?;
        if roots.is_empty() {
            roots.push(certificates.to_vec().into());
        }
        if roots.iter().any(|root| public_key(root).is_none()) {
            return Err("expected X.509 certificates in PEM or DER".into());
        }
        self.roots = self.roots.iter().cloned().chain(roots).collect();
        Ok(self)
    }

    /// Sets the time limit of each request. The default is 30 s.
    pub(crate) const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Requests `url`, and reads a body of at most `limit_bytes`.
    pub async fn get(&self, url: &str, limit_bytes: usize) -> Result<Response, Error> {
        let url = parse_url(url).map_err(Error::Failed)?;
        let request = async {
            let request = self.connector(&url)?.get(url);
            let mut response = request.send().await.map_err(failed)?;
            let (status, headers) = (response.status(), response.headers().clone());
            if status != StatusCode::OK {
                return Err(Error::Status {
                    status,
                    retry_after: retry_after(&headers),
                });
            }
            let mut body = Vec::new();
            while let Some(chunk) = response.chunk().await.map_err(failed)? {
                if body.len() + chunk.len() > limit_bytes {
                    return Err(Error::TooLarge(limit_bytes));
                }
                body.extend_from_slice(&chunk);
            }
            Ok(Response { headers, body })
        };
        let answer = tokio::time::timeout(self.timeout, request).await;
        answer.unwrap_or(Err(Error::Timeout(self.timeout)))
    }

    /// Builds a client for one request. Requests are hours apart, so a pool would gain nothing.
    fn connector(&self, url: &Url) -> Result<reqwest::Client, Error> {
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(self.tls()?)
            .user_agent(concat!("mosaik/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .no_proxy();
        let proxies = Proxies::from_env();
        let route = proxies.route(&url.clone().into());
        if let Some(proxy) = route.map_err(|why| Error::Failed(why.to_string()))? {
            builder = builder.proxy(reqwest::Proxy::all(proxy.url().as_str()).map_err(failed)?);
        }
        builder.build().map_err(failed)
    }

    fn tls(&self) -> Result<ClientConfig, Error> {
        let invalid = |why: std::io::Error| Error::Failed(why.to_string());
        let crypto = default_provider();
        let roots = CaTlsConfig::default().with_extra_roots(self.roots.iter().cloned());
        let verifier = Pinning {
            pinned: Arc::clone(&self.roots),
            algorithms: crypto.signature_verification_algorithms,
            others: (roots.server_cert_verifier(Arc::clone(&crypto))).map_err(invalid)?,
        };
        let mut config = roots.client_config(crypto).map_err(invalid)?;
        (config.dangerous()).set_certificate_verifier(Arc::new(verifier));
        Ok(config)
    }
}

impl Response {
    /// Returns the header `name`, in any case, if it is present and ASCII.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// Parses an `http` or `https` URL, ignoring the spaces and quotes that env files leave around it.
pub fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text.trim().trim_matches(['"', '\''])).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or_else(|| "expected a URL such as https://HOST:PORT".into())
}

/// Converts an error and includes its causes, because reqwest's own text says only that the request
/// failed.
fn failed(error: reqwest::Error) -> Error {
    let error = error.without_url();
    let (mut text, mut cause) = (error.to_string(), core::error::Error::source(&error));
    while let Some(why) = cause {
        write!(text, ": {why}").expect("writing to a string cannot fail");
        cause = why.source();
    }
    Error::Failed(text)
}

/// Reads `Retry-After`, which holds seconds or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = text.parse().map(Duration::from_secs).ok().or_else(|| {
        let date = DateTime::parse_from_rfc2822(text).ok()?;
        (date.to_utc() - Utc::now()).to_std().ok()
    });
    Some(wait?.min(MAX_RETRY_AFTER))
}

/// Returns a certificate's `SubjectPublicKeyInfo`. Of rustls's parsers, only the one for roots
/// reads version 1 certificates, and it drops the outer tag and length.
fn public_key(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let mut store = RootCertStore::empty();
    store.add(certificate.clone()).ok()?;
    let content = &store.roots.first()?.subject_public_key_info;
    let header = match u16::try_from(content.len()).ok()?.to_be_bytes() {
        [0, short @ 0..128] => vec![0x30, short],
        [0, low] => vec![0x30, 0x81, low],
        [high, low] => vec![0x30, 0x82, high, low],
    };
    Some([&header, &content[..]].concat())
}

/// Also accepts a server whose certificate is itself one of the configured ones. Caching services
/// usually have a self-signed certificate without a host name, which the usual rules reject.
#[derive(Debug)]
struct Pinning {
    pinned: Arc<[CertificateDer<'static>]>,
    algorithms: WebPkiSupportedAlgorithms,
    others: Arc<dyn ServerCertVerifier>,
}

impl Pinning {
    fn is_pinned(&self, certificate: &CertificateDer<'_>) -> bool {
        self.pinned.iter().any(|one| one[..] == certificate[..])
    }
}

impl ServerCertVerifier for Pinning {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.is_pinned(own) {
            return Ok(ServerCertVerified::assertion());
        }
        (self.others).verify_server_cert(own, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.others.verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.is_pinned(own).then(|| public_key(own)).flatten() {
            Some(key) => {
                let key = key.into();
                verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
            }
            None => self.others.verify_tls13_signature(message, own, signature),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.others.supported_verify_schemes()
    }
}
