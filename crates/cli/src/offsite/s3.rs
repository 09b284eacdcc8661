//! Configures a client for S3 from the `AWS_*` variables.

use {
    super::{attempts::Trouble, location::cause},
    crate::failure::Failure,
    core::time::Duration,
    hyper::Uri,
    mosaik::network::environment,
    object_store::{
        ClientConfigKey, ClientOptions, ObjectStore, Result, RetryConfig,
        aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum},
        client::{
            CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm,
        },
        path::Path,
        prefix::PrefixStore,
    },
    ring::{digest, hmac},
    std::{env, sync::Arc},
};

/// Allows the client to ask the platform for credentials.
const PLATFORM_CREDENTIALS: &str = "MOSAIK_BACKUP_PLATFORM_CREDENTIALS";
/// Enough for concurrent chunks over a link of 1 Mbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a connection may stay silent, except during an upload.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Long enough to repeat a request that has timed out, and shorter than the 15 minutes for which
/// S3 accepts its signature.
const RETRY_WINDOW: Duration = Duration::from_mins(6);

fn from_variables() -> Result<AmazonS3Builder, Failure> {
    let options = ClientOptions::new()
        .with_timeout(REQUEST_TIMEOUT)
        .with_read_timeout(READ_TIMEOUT);
    // A bucket with Object Lock refuses a write without a checksum.
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options)
        .with_checksum_algorithm(Checksum::SHA256);
    for (name, _) in env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("AWS_")
            && let Some(value) = environment::text(&name)
            && let Ok(key) = name.to_ascii_lowercase().parse()
        {
            // The client panics if it cannot put these into a request.
            let is_valid = match key {
                Key::Endpoint | Key::S3Endpoint => is_endpoint(&value),
                Key::Region | Key::DefaultRegion => is_name(&value),
                Key::AccessKeyId | Key::Token => value.bytes().all(|byte| byte.is_ascii_graphic()),
                _ => true,
            };
            if !is_valid {
                let hint = if name.contains("ENDPOINT") {
                    "; expected https://HOST[:PORT] or http://HOST[:PORT]"
                } else {
                    ""
                };
                return Err(Failure::usage(format!("{name} is malformed{hint}")));
            }
            builder = builder.with_config(key, value);
        }
    }
    Ok(builder)
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

/// The client uses two parsers for URLs, and a relay's URL has the second.
fn is_endpoint(text: &str) -> bool {
    !text.contains('@')
        && text
            .parse::<Uri>()
            .is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        && text.parse::<mosaik::iroh::RelayUrl>().is_ok()
}

/// Opens `BUCKET` or `BUCKET/PREFIX`.
pub(super) fn open(path: &str, trouble: Trouble) -> Result<Box<dyn ObjectStore>, Failure> {
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let prefix = Path::parse(prefix).ok().filter(|_| is_name(bucket)).ok_or_else(|| {
        Failure::usage("expected s3://BUCKET/PREFIX; the server's address and the credentials belong in the AWS_* variables")
    })?;
    let mut builder = from_variables()?;
    let has_keys = [Key::AccessKeyId, Key::SecretAccessKey]
        .iter()
        .all(|key| builder.get_config_value(key).is_some());
    if !has_keys && environment::text(PLATFORM_CREDENTIALS).is_none_or(|value| value != "1") {
        return Err(Failure::usage(format!(
            "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. To use the role of this instance, task or pod instead, set {PLATFORM_CREDENTIALS}=1"
        )));
    }
    let endpoint = builder
        .get_config_value(&Key::S3Endpoint)
        .or(builder.get_config_value(&Key::Endpoint));
    if endpoint.is_some_and(|url| url.to_ascii_lowercase().starts_with("http://")) {
        // A small container may have no certificates, and only the platform's services would need them.
        builder = builder.with_allow_http(true).with_config(
            Key::Client(ClientConfigKey::NoSystemCertificates),
            has_keys.to_string(),
        );
    }
    // This fails only if the process has a provider already.
    #[allow(deprecated, reason = "the library uses `ring` too")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let store = builder
        .with_bucket_name(bucket)
        .with_crypto_provider(Arc::new(Ring))
        .with_http_connector(trouble)
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: usize::MAX,
            retry_timeout: RETRY_WINDOW,
            ..RetryConfig::default()
        })
        .build()
        .map_err(|error| Failure::usage(format!("cannot use S3: {}", cause(&error))))?;
    Ok(Box::new(PrefixStore::new(store, prefix)))
}

/// Signs requests. The crate's own provider needs another feature of `ring` than the library, so they could share no build.
#[derive(Debug)]
struct Ring;

struct Hashing(digest::Context, Option<digest::Digest>);

struct Signing(hmac::Context, Option<hmac::Tag>);

fn unsupported<T>() -> Result<T> {
    Err(object_store::Error::NotSupported {
        source: "S3 requests are signed only with HMAC-SHA256".into(),
    })
}

impl CryptoProvider for Ring {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        match algorithm {
            DigestAlgorithm::Sha256 => Ok(Box::new(Hashing(
                digest::Context::new(&digest::SHA256),
                None,
            ))),
            _ => unsupported(),
        }
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        match algorithm {
            DigestAlgorithm::Sha256 => Ok(Box::new(Signing(hmac::Context::with_key(&key), None))),
            _ => unsupported(),
        }
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        unsupported()
    }
}

impl DigestContext for Hashing {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(digest::Digest::as_ref(
            self.1.insert(self.0.clone().finish()),
        ))
    }
}

impl HmacContext for Signing {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(hmac::Tag::as_ref(self.1.insert(self.0.clone().sign())))
    }
}
