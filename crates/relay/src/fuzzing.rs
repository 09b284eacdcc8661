//! Entry points for fuzzing. They run the server over in-memory pipes and open no socket.

use {
    crate::{
        Access, Limits,
        handshake::CONTEXT,
        registry::Outgoing,
        server::{ConnectionPermit, Shared, serve_http},
    },
    iroh_base::SecretKey,
    mosaik_primitives::Digest,
    std::{net::Ipv4Addr, sync::Arc},
    tokio::{
        io::{self, AsyncReadExt, AsyncWriteExt, DuplexStream},
        sync::Semaphore,
        task::JoinHandle,
    },
};

/// Input is truncated to this size, so that it cannot fill a recipient's queue.
const INPUT_BYTES: usize = 4 << 10;
const UPGRADE: &str = "GET /relay HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
    sec-websocket-version: 13\r\nsec-websocket-key: x\r\nsec-websocket-protocol: iroh-relay-v2\r\n";

/// Sends `bytes` at each stage before authentication, and checks that the relay admits no client.
pub fn handshake(bytes: &[u8]) {
    let bytes = &bytes[..bytes.len().min(INPUT_BYTES)];
    run(async |shared| {
        // Shape the input like a reply to the relay's challenge: message type 1, a 32-byte key, the
        // signature length (64) and the signature.
        let mut response = bytes.to_vec();
        response.resize(98, 0);
        (response[0], response[33]) = (1, 64);
        for input in [bytes.to_vec(), frame(bytes), frame(&response)] {
            let mut client = Client::connect(shared, INPUT_BYTES);
            client.upgrade("none").await;
            client.finish(&input, shared).await;
        }
        assert_eq!(shared.metrics.failed_handshakes_total.get(), 3);
        for prefix in [
            "",
            UPGRADE,
            "GET /generate_204 HTTP/1.1\r\nx-iroh-challenge: ",
            "POST /ticket HTTP/1.1\r\nauthorization: Bearer x\r\nx-mosaik-proof: ",
        ] {
            let request = [prefix.as_bytes(), bytes, b"\r\n\r\n"].concat();
            let client = Client::connect(shared, INPUT_BYTES);
            client.finish(&request, shared).await;
        }
    });
}

/// Sends `bytes` from an admitted client, first split into messages and then as raw WebSocket data.
///
/// Checks that datagrams arrive intact, name their sender and stay within its network.
pub fn frames(bytes: &[u8]) {
    let bytes = &bytes[..bytes.len().min(INPUT_BYTES)];
    let (sender, recipient) = (*key().public().as_bytes(), [4; 32]);
    // Send one valid datagram first, because the relay reports a client's disconnection only to the
    // peers that the client has sent to.
    let mut messages = vec![vec![4; 34]];
    let mut rest = bytes;
    while let Some((len, tail)) = rest.split_first() {
        let (message, tail) = tail.split_at(tail.len().min(usize::from(*len)));
        messages.push(message.to_vec());
        rest = tail;
    }
    let (mut input, mut expected) = (Vec::new(), Vec::new());
    for mut message in messages {
        if let (Some(4), 34..) | (Some(5), 36..) = (message.first(), message.len()) {
            message[1..33].copy_from_slice(&recipient);
            expected.push([&[message[0] + 2], &sender[..], &message[33..]].concat());
        }
        input.extend(frame(&message));
    }
    input.extend(bytes);
    run(async |shared| {
        let mut member = shared.registry.enter((Digest::zero(), recipient));
        let mut outsider = shared.registry.enter(("other".into(), recipient));
        let mut client = Client::connect(shared, INPUT_BYTES);
        client.authenticate("none").await;
        client.finish(&input, shared).await;
        let mut received = Vec::new();
        while let Some(Outgoing::Message(message)) = member.try_next() {
            assert_eq!(message[1..33], sender);
            received.push(message.to_vec());
        }
        assert!(received.starts_with(&expected));
        // Expect the disconnect notice, which would be missing if the session had panicked.
        assert_eq!(received.pop(), Some([&[8], &sender[..]].concat()));
        assert!(outsider.try_next().is_none());
    });
}

fn run(scenario: impl AsyncFnOnce(&Arc<Shared>)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let shared = Shared::new(Access::Everyone, Limits::default(), Vec::new());
    runtime.expect("a runtime").block_on(scenario(&shared));
    assert_eq!(shared.metrics.connections.get(), 0, "leaked a permit");
}

fn key() -> SecretKey {
    SecretKey::from_bytes(&[1; 32])
}

/// Encodes a binary WebSocket frame with an all-zero mask (RFC 6455, section 5.2).
fn frame(payload: &[u8]) -> Vec<u8> {
    let header = match payload.len() {
        len @ ..126 => vec![0x82, 0x80 | len as u8],
        len => vec![0x82, 0xfe, (len >> 8) as u8, len as u8],
    };
    [&header[..], &[0; 4], payload].concat()
}

struct Client {
    pipe: DuplexStream,
    server: JoinHandle<()>,
}

impl Client {
    fn connect(shared: &Arc<Shared>, pipe_bytes: usize) -> Self {
        let (pipe, remote) = io::duplex(pipe_bytes);
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned();
        let permit = ConnectionPermit::take(Ipv4Addr::LOCALHOST.into(), shared, slot.unwrap());
        let server = tokio::spawn(serve_http(remote, Arc::clone(shared), permit.unwrap()));
        Self { pipe, server }
    }

    /// Upgrades to a WebSocket and returns the relay's challenge.
    async fn upgrade(&mut self, token: &str) -> [u8; 16] {
        let request = format!("{UPGRADE}authorization: Bearer {token}\r\n\r\n");
        self.pipe.write_all(request.as_bytes()).await.unwrap();
        // Skip the HTTP response, the frame header and the message type.
        let mut skipped = Vec::new();
        while !skipped.ends_with(b"\r\n\r\n\x82\x11\x00") {
            skipped.push(self.pipe.read_u8().await.unwrap());
        }
        self.pipe.read_u128().await.unwrap().to_be_bytes()
    }

    /// Answers the relay's challenge, but does not read whether the relay accepted the answer.
    async fn authenticate(&mut self, token: &str) {
        let (key, challenge) = (key(), self.upgrade(token).await);
        let signature = key
            .sign(&blake3::derive_key(CONTEXT, &challenge))
            .to_bytes();
        let response = [&[1], &key.public().as_bytes()[..], &[64], &signature].concat();
        self.pipe.write_all(&frame(&response)).await.unwrap();
    }

    /// Sends `input`, closes the pipe and waits for the relay's tasks to end.
    async fn finish(self, input: &[u8], shared: &Shared) {
        let (mut reader, mut writer) = io::split(self.pipe);
        let write = async {
            // The relay may disconnect before it has read all input.
            let _ = writer.write_all(input).await;
            writer.shutdown().await
        };
        let mut output = Vec::new();
        tokio::try_join!(write, reader.read_to_end(&mut output)).unwrap();
        self.server.await.unwrap();
        shared.tasks.close();
        shared.tasks.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik_jwt::{EdDsaSigningKey, Jwt, Revocations, sign},
        mosaik_primitives::prng::Prng,
    };

    #[test]
    fn seeded_input_passes_both_fuzz_targets() {
        for seed in 0..200 {
            let mut prng = Prng::new(seed);
            // Prefer bytes that are likely to matter: message types, lengths near the size checks,
            // and WebSocket opcodes.
            let common = [0, 4, 5, 9, 10, 33, 34, 35, 36, 0x80, 0x82, 0x88, 0x89];
            let byte = |_| match common.get(prng.below(16)) {
                Some(byte) => *byte,
                None => prng.next() as u8,
            };
            let bytes: Vec<u8> = (0..seed * 5).map(byte).collect();
            handshake(&bytes);
            frames(&bytes);
        }
    }

    #[tokio::test]
    async fn a_revocation_between_admission_and_the_session_disconnects_the_client() {
        let (issuer, revocations) = (EdDsaSigningKey::random(), Revocations::new());
        let policy = Jwt::with_key(issuer.verifying_key()).with_revocations(revocations.clone());
        let access = Access::Tickets {
            policy: Box::new(policy),
            networks: Vec::new(),
        };
        let shared = Shared::new(access, Limits::default(), Vec::new());
        let now = chrono::Utc::now().timestamp();
        let peer = Digest::from_bytes(*key().public().as_bytes()).to_string();
        let claims = serde_json::json!({ "sub": peer, "iat": now, "exp": now + 900, "jti": "1" });
        let ticket = sign(&issuer.into(), claims.as_object().unwrap());

        // The pipe buffers only one byte, so the relay blocks while writing the message that
        // confirms the client's admission.
        let mut client = Client::connect(&shared, 1);
        client.authenticate(&ticket).await;
        assert_eq!(client.pipe.read_u8().await.unwrap(), 0x82);
        let revoked = Revocations::parse("token 1").unwrap();
        revocations.replace(revoked).unwrap();

        let mut rest = [0; 3];
        let read = tokio::time::timeout(testkit::seconds(20), client.pipe.read_exact(&mut rest));
        read.await.unwrap().unwrap();
        assert_eq!(rest, [1, 2, 0x88], "a confirmation, then a close frame");
        assert_eq!(shared.metrics.refused_clients_total.get(), 1);
    }
}
