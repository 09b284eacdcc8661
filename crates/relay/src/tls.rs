//! The TLS certificate of a relay or of the HTTP API, which can be replaced without a restart.

use {
    crate::config::{Error, TlsFiles},
    core::time::Duration,
    mosaik_primitives::text::decode,
    parking_lot::RwLock,
    rustls::{
        ServerConfig,
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::{ClientHello, ResolvesServerCert},
        sign::CertifiedKey,
    },
    std::{fs, path::Path, sync::Arc},
};

const RELOAD_INTERVAL: Duration = Duration::from_secs(30);

/// The certificate currently served, and the files from which it is reloaded.
#[derive(Debug)]
pub struct Certificate {
    files: TlsFiles,
    provider: Arc<CryptoProvider>,
    current: RwLock<(Contents, Arc<CertifiedKey>)>,
}

type Contents = (String, String);

impl Certificate {
    /// Reads the files.
    #[expect(
        deprecated,
        reason = "the provider with post-quantum algorithms needs a C compiler, and clients use this one, too"
    )]
    pub fn load(mut files: TlsFiles) -> Result<Arc<Self>, Error> {
        let provider = Arc::new(ring::default_provider());
        let contents = read(&files)?;
        let key = parse(&files, &contents, &provider)?;
        // The working directory may change before the files are read again.
        for file in [&mut files.certificates, &mut files.key] {
            *file = std::path::absolute(&*file).map_err(|error| invalid_file(file, &error))?;
        }
        Ok(Arc::new(Self {
            files,
            provider,
            current: RwLock::new((contents, key)),
        }))
    }

    /// Returns the settings of a server that has this certificate.
    pub fn config(self: &Arc<Self>) -> Result<ServerConfig, Error> {
        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider));
        let builder = builder.with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| invalid_file(&self.files.key, &error))?;
        let resolver = Arc::clone(self);
        Ok(builder.with_no_client_auth().with_cert_resolver(resolver))
    }

    /// Reloads the files when they change. Keeps the old certificate if the new one is invalid.
    pub async fn renew(self: Arc<Self>) {
        let mut refused = None;
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let contents = match read(&self.files) {
                Ok(contents) if contents == self.current.read().0 => continue,
                Ok(contents) if refused.as_ref() == Some(&contents) => continue,
                Ok(contents) => contents,
                Err(error) => {
                    tracing::warn!(%error, "failed to reload the certificate");
                    continue;
                }
            };
            match parse(&self.files, &contents, &self.provider) {
                Ok(key) => *self.current.write() = (contents, key),
                // Keep the old certificate: perhaps only one of the two files is updated so far.
                Err(error) => {
                    tracing::warn!(%error, "the new certificate cannot be used");
                    refused = Some(contents);
                }
            }
        }
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.current.read().1))
    }
}

fn invalid_file(file: &Path, why: &(impl ToString + ?Sized)) -> Error {
    Error::Certificate {
        file: file.to_owned(),
        why: why.to_string(),
    }
}

fn read(files: &TlsFiles) -> Result<Contents, Error> {
    let read = |file: &Path| {
        let text = fs::read(file).and_then(|bytes| Ok(decode(&bytes)?));
        text.map_err(|error| invalid_file(file, &error))
    };
    Ok((read(&files.certificates)?, read(&files.key)?))
}

fn parse(
    files: &TlsFiles,
    (certificates, key): &Contents,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, Error> {
    let chain: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(certificates.as_bytes()).collect();
    let chain = chain.map_err(|error| invalid_file(&files.certificates, &error))?;
    if chain.is_empty() {
        let why = "there is no certificate in PEM (-----BEGIN CERTIFICATE-----)";
        return Err(invalid_file(&files.certificates, why));
    }
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes());
    let key =
        key.map_err(|error| invalid_file(&files.key, &format!("no private key in PEM: {error}")))?;
    let key = CertifiedKey::from_der(chain, key, provider);
    key.map(Arc::new).map_err(|error| match error {
        rustls::Error::InvalidCertificate(_) => {
            let why = format!("{error}; it must be of X.509 version 3, with a subjectAltName");
            invalid_file(&files.certificates, &why)
        }
        _ => invalid_file(&files.key, &error),
    })
}
