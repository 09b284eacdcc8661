//! Raw QUIC peers that send arbitrary bytes to a node.

use {
    super::succeeds,
    mosaik::{
        Digest,
        iroh::{
            Endpoint, EndpointAddr, RelayMode,
            endpoint::{Builder, Connection, RecvStream, presets},
        },
    },
};

/// The ALPNs of links and of gossip connections.
pub const MOSAIK: &[u8] = b"/mosaik/1";
pub const GOSSIP: &[u8] = b"/iroh-gossip/1";

/// The protocol numbers in a sub-stream header.
pub const DISCOVERY: u8 = 1;
pub const STREAM: u8 = 2;
pub const GROUPS: u8 = 3;
pub const FUNCTION: u8 = 4;

/// Creates a QUIC endpoint on loopback that belongs to no node.
pub async fn stranger() -> Endpoint {
    stranger_with(|builder| builder).await
}

/// Like [`stranger`], with additional settings.
pub async fn stranger_with(configure: impl FnOnce(Builder) -> Builder) -> Endpoint {
    configure(Endpoint::builder(presets::Minimal))
        .relay_mode(RelayMode::Disabled)
        .clear_ip_transports()
        .bind_addr("127.0.0.1:0")
        .expect("a loopback address")
        .bind()
        .await
        .expect("an endpoint")
}

pub async fn connect(stranger: &Endpoint, addr: EndpointAddr, alpn: &[u8]) -> Connection {
    succeeds("connect", stranger.connect(addr, alpn)).await
}

/// Encodes a sub-stream header.
pub fn header(protocol: u8, network: Digest, resource: Digest, greeting: &[u8]) -> Vec<u8> {
    let mut body = b"mk\x01".to_vec();
    body.push(protocol);
    body.extend_from_slice(network.as_bytes());
    body.extend_from_slice(resource.as_bytes());
    body.extend_from_slice(greeting);
    let mut bytes = (body.len() as u32).to_be_bytes().to_vec();
    bytes.extend_from_slice(&body);
    bytes
}

/// Encodes a sub-stream header that names no resource.
pub fn bare_header(protocol: u8, network: Digest, greeting: &[u8]) -> Vec<u8> {
    header(protocol, network, Digest::zero(), greeting)
}

/// Sends `bytes` on a new sub-stream, finishes it, and returns its receiving half.
pub async fn say(connection: &Connection, bytes: &[u8]) -> RecvStream {
    let (mut send, recv) = connection.open_bi().await.expect("a sub-stream");
    send.write_all(bytes).await.expect("written");
    send.finish().expect("finished");
    recv
}

/// Reads a refusal from a sub-stream and returns its code.
pub async fn refusal(mut answer: RecvStream) -> u32 {
    let answer = succeeds("an answer", answer.read_to_end(64)).await;
    assert_eq!(answer[..5], [0, 0, 0, 5, 1], "a refusal");
    u32::from_be_bytes(answer[5..9].try_into().expect("a code"))
}
