//! Learns which node listens at an address, since iroh dials only by id.
//!
//! A node shows its key in every TLS handshake. [`identify`] begins a handshake, records the key
//! and aborts. The result is only a hint: the link that follows proves that the node holds the key.

use {
    super::{ALPN, handshake},
    crate::util::PeerId,
    core::{
        net::{IpAddr, SocketAddr},
        time::Duration,
    },
    iroh::RelayMode,
    noq::crypto::rustls::QuicClientConfig,
    rustls::{
        CertificateError, DigitallySignedStruct, SignatureScheme,
        client::ResolvesClientCert,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        sign::CertifiedKey,
    },
    rustls_pki_types::{CertificateDer, ServerName, UnixTime},
    std::{
        io,
        net::UdpSocket,
        sync::{Arc, OnceLock},
    },
};

/// Offered among the protocols, so that the node does not count the handshake as failed.
pub(super) const MARK: &[u8] = b"/mosaik/identify";
/// The ALPN of the releases that do not know [`ALPN`]. Offering it makes them show their key too,
/// so that the link's refusal can name them.
const FIRST_ALPN: &[u8] = b"/mosaik/1";
const TIMEOUT: Duration = Duration::from_secs(3);
/// With this value, a lost first packet is resent after 0.3 s.
const INITIAL_RTT: Duration = Duration::from_millis(100);
const ABORT_ERROR: rustls::Error =
    rustls::Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure);

/// Returns the id of the node at `address`, asking from a free port of `from`.
pub(crate) async fn identify(from: IpAddr, address: SocketAddr) -> io::Result<PeerId> {
    let shown = Arc::new(ShownKey::default());
    let mut tls =
        rustls::ClientConfig::builder_with_provider(handshake::crypto(&RelayMode::Disabled))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(shown.clone())
            .with_client_cert_resolver(Arc::new(NoKey));
    tls.alpn_protocols = [ALPN, FIRST_ALPN, MARK].map(Vec::from).into();
    tls.enable_sni = false;
    let mut transport = noq::TransportConfig::default();
    transport.initial_rtt(INITIAL_RTT);
    let mut client = noq::ClientConfig::new(Arc::new(
        QuicClientConfig::try_from(tls).map_err(io::Error::other)?,
    ));
    client.transport_config(Arc::new(transport));
    let endpoint = noq::Endpoint::new(
        noq::EndpointConfig::default(),
        None,
        UdpSocket::bind((from, 0))?,
        Arc::new(noq::TokioRuntime),
    )?;
    let connecting = endpoint
        .connect_with(client, address, "mosaik")
        .map_err(io::Error::other)?;
    let outcome = tokio::time::timeout(TIMEOUT, connecting).await;
    shown.0.get().copied().ok_or_else(|| match outcome {
        // The error's text may come from the other end.
        Ok(_) => io::Error::other("the handshake was refused"),
        Err(_) => io::Error::new(io::ErrorKind::TimedOut, "no answer over UDP"),
    })
}

/// Offers a raw public key, as nodes require. The handshake ends before it is needed.
#[derive(Debug)]
struct NoKey;

impl ResolvesClientCert for NoKey {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Records the server's key, and then fails the verification.
#[derive(Debug, Default)]
struct ShownKey(OnceLock<PeerId>);

impl ServerCertVerifier for ShownKey {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // An Ed25519 key is the end of its DER encoding (RFC 8410, section 4).
        if let Some(Ok(id)) = key.last_chunk().map(PeerId::from_bytes) {
            self.0.get_or_init(|| id);
        }
        Err(ABORT_ERROR)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(ABORT_ERROR)
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(ABORT_ERROR)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
