//! Raw QUIC peers that send arbitrary bytes to a node.

use {
    super::succeeds,
    mosaik::{
        Digest,
        iroh::{
            Endpoint, EndpointAddr, RelayMode,
            endpoint::{self as quic, Builder, Connection, SendStream, presets},
        },
    },
    std::io,
    tokio::io::AsyncReadExt,
};

/// The ALPNs of links and of gossip connections.
pub const MOSAIK: &[u8] = b"/mosaik/3";
pub const GOSSIP: &[u8] = b"/iroh-gossip/1";

/// The wire version, at byte 6 of a sub-stream header.
pub const VERSION: u8 = 2;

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
    let mut body = vec![b'm', b'k', VERSION];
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

/// Opens a sub-stream whose bytes are all inline.
pub async fn open(connection: &Connection) -> io::Result<(SendStream, RecvStream)> {
    inline(connection.open_bi().await?).await
}

/// Like [`open`], for a sub-stream that the node has opened.
pub async fn accept(connection: &Connection) -> io::Result<(SendStream, RecvStream)> {
    inline(connection.accept_bi().await?).await
}

async fn inline(
    (mut send, quic): (SendStream, quic::RecvStream),
) -> io::Result<(SendStream, RecvStream)> {
    // The directive for 4 GiB. The node may have stopped the stream already, which later writes report.
    let _ = send.write_all(b"\x80\x80\x80\x80\x80\x01").await;
    Ok((send, RecvStream { quic, inline: 0 }))
}

/// The receiving half of a sub-stream. It takes no offer of a socket, so the node sends all bytes inline.
pub struct RecvStream {
    pub quic: quic::RecvStream,
    /// How many bytes precede the next directive.
    inline: usize,
}

impl RecvStream {
    /// Returns `None` at the end of the stream.
    async fn read(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        while self.inline == 0 {
            let mut byte = [0];
            if self.quic.read(&mut byte).await?.is_none() {
                return Ok(None);
            }
            let (mut directive, mut shift) = (usize::from(byte[0] & 0x7f), 7);
            while byte[0] & 0x80 != 0 {
                byte[0] = self.quic.read_u8().await?;
                directive |= usize::from(byte[0] & 0x7f) << shift;
                shift += 7;
            }
            match directive % 8 {
                0 => self.inline = directive / 8,
                kind => assert_eq!(kind, 3, "a directive other than an offer"),
            }
        }
        let len = buffer.len().min(self.inline);
        let read = self.quic.read(&mut buffer[..len]).await?;
        self.inline -= read.unwrap_or(0);
        Ok(read)
    }

    pub async fn read_exact(&mut self, mut buffer: &mut [u8]) -> io::Result<()> {
        while !buffer.is_empty() {
            let len = self.read(buffer).await?;
            buffer = &mut buffer[len.ok_or(io::ErrorKind::UnexpectedEof)?..];
        }
        Ok(())
    }

    pub async fn read_to_end(&mut self, max: usize) -> io::Result<Vec<u8>> {
        let (mut all, mut buffer) = (Vec::new(), vec![0; 4_096]);
        while let Some(len) = self.read(&mut buffer).await? {
            all.extend_from_slice(&buffer[..len]);
            assert!(all.len() <= max, "more than {max} bytes");
        }
        Ok(all)
    }
}

/// Sends `bytes` on a new sub-stream, finishes it, and returns its receiving half.
pub async fn say(connection: &Connection, bytes: &[u8]) -> RecvStream {
    let (mut send, recv) = open(connection).await.expect("a sub-stream");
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
