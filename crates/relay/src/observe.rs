//! QUIC address discovery, which tells each node its public address.
//!
//! A node connects over QUIC and receives a frame with the source address of its packets. The
//! endpoint serves nothing else.

use {
    crate::{config::Error, server::Shared},
    core::time::Duration,
    noq::{Endpoint, ServerConfig, VarInt, crypto::rustls::QuicServerConfig},
    std::{net::SocketAddr, sync::Arc},
    tokio::sync::Semaphore,
};

const PROTOCOL: &[u8] = b"/iroh-qad/0";
/// Idle timeout for QUIC connections. Nodes stay connected to learn of changes to their address, so
/// this must exceed their keep-alive interval of 25 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(35);
/// Once more than `1 / UNVALIDATED_DIVISOR` of the allowed connections are in use, new clients must
/// prove their source address with a QUIC retry.
const UNVALIDATED_DIVISOR: usize = 8;

pub(crate) fn bind(address: SocketAddr, mut tls: rustls::ServerConfig) -> Result<Endpoint, Error> {
    tls.alpn_protocols = vec![PROTOCOL.to_vec()];
    let crypto = QuicServerConfig::try_from(tls).map_err(|_| Error::AddressDiscovery)?;
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    let mut transport = noq::TransportConfig::default();
    transport
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .max_idle_timeout(IDLE_TIMEOUT.try_into().ok())
        .send_observed_address_reports(true);
    config.transport_config(Arc::new(transport));
    Endpoint::server(config, address).map_err(|source| Error::Listen { address, source })
}

/// Accepts connections until the relay shuts down.
pub(crate) async fn serve(endpoint: Endpoint, shared: Arc<Shared>) {
    let permits = Arc::new(Semaphore::new(shared.limits.connections));
    loop {
        let incoming = tokio::select! {
            () = shared.closing.cancelled() => break,
            incoming = endpoint.accept() => incoming,
        };
        let Some(incoming) = incoming else {
            return;
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            incoming.refuse();
            continue;
        };
        let used = shared.limits.connections - permits.available_permits();
        if used > shared.limits.connections / UNVALIDATED_DIVISOR
            && !incoming.remote_address_validated()
        {
            // `retry` fails only if the address is already validated.
            let _ = incoming.retry();
            continue;
        }
        shared.tasks.spawn(async move {
            if let Ok(connection) = incoming.await {
                connection.closed().await;
            }
            drop(permit);
        });
    }
    endpoint.close(VarInt::from_u32(0), b"closed");
    endpoint.wait_idle().await;
}
