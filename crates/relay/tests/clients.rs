//! Tests forwarding, admission and limits with a minimal relay client.

use {
    bytes::Bytes,
    core::{num::NonZeroU32, time::Duration},
    data_encoding::HEXLOWER,
    futures::{SinkExt, StreamExt},
    iroh_base::SecretKey,
    mosaik_jwt::{EdDsaSigningKey, Jwt, Revocations, SigningKey, sign},
    mosaik_primitives::{Digest, relay::pass},
    mosaik_relay::{Access, Config, Relay},
    std::time::{Instant, SystemTime},
    testkit::seconds,
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
        time::timeout,
    },
    tokio_websockets::{ClientBuilder, MaybeTlsStream, Message, WebSocketStream},
};

const CONTEXT: &str = "iroh-relay handshake v1 challenge signature";

async fn start(access: Access) -> Relay {
    let mut config = Config::default();
    config.access = access;
    config.metrics = Some(([127, 0, 0, 1], 0).into());
    Relay::start(config).await.expect("it starts on loopback")
}

struct Client {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    id: [u8; 32],
}

impl Client {
    async fn connect(relay: &Relay, seed: u8, token: Option<&str>) -> Result<Self, String> {
        let uri = format!("ws://{}/relay", relay.address());
        let mut builder = ClientBuilder::new()
            .uri(&uri)
            .unwrap()
            .add_header(
                "sec-websocket-protocol".parse().unwrap(),
                "iroh-relay-v2, iroh-relay-v1".parse().unwrap(),
            )
            .unwrap();
        if let Some(token) = token {
            let value = format!("Bearer {token}").parse().unwrap();
            builder = builder
                .add_header("authorization".parse().unwrap(), value)
                .unwrap();
        }
        let (socket, _) = builder.connect().await.map_err(|error| error.to_string())?;
        let key = SecretKey::from_bytes(&[seed; 32]);
        let id = *key.public().as_bytes();
        let mut client = Self { socket, id };
        let challenge = client.next().await.expect("a challenge");
        assert_eq!((challenge[0], challenge.len()), (0, 17));
        let signature = key.sign(&blake3::derive_key(CONTEXT, &challenge[1..]));
        let answer = [&[1], &id[..], &[64], &signature.to_bytes()[..]].concat();
        client.send(answer).await;
        match client.next().await.expect("a decision") {
            told if told[..] == [2] => Ok(client),
            told => Err(String::from_utf8(told[2..].to_vec()).expect("a reason")),
        }
    }

    async fn send(&mut self, message: impl Into<Bytes>) {
        let message = Message::binary(message.into());
        self.socket.send(message).await.expect("it is connected");
    }

    async fn send_to(&mut self, to: [u8; 32], text: &[u8]) {
        self.send([&[4], &to[..], &[0], text].concat()).await;
    }

    /// Returns the next message, or `None` if the relay has closed the connection.
    async fn next(&mut self) -> Option<Bytes> {
        let next = timeout(seconds(20), self.socket.next())
            .await
            .expect("in time");
        let message = next?.ok().filter(Message::is_binary)?;
        Some(message.into_payload().into())
    }

    /// Pings the relay. The pong shows that all earlier messages were handled.
    async fn flush(&mut self) {
        self.send(vec![9, 1, 2, 3, 4, 5, 6, 7, 8]).await;
        assert_eq!(
            self.next().await.expect("an answer")[..],
            [10, 1, 2, 3, 4, 5, 6, 7, 8]
        );
    }

    /// Like [`Client::flush`], but skips messages that arrive before the pong.
    async fn flush_past_others(&mut self) {
        self.send(vec![9; 9]).await;
        while self.next().await.expect("an answer")[0] != 10 {}
    }
}

async fn get(address: std::net::SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nx-iroh-challenge: ab1\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let read = timeout(seconds(20), stream.read_to_string(&mut answer)).await;
    read.expect("in time").unwrap();
    answer
}

/// Submits a renewed ticket and returns the HTTP response.
async fn show(relay: &Relay, seed: u8, ticket: &str) -> String {
    let key = SecretKey::from_bytes(&[seed; 32]);
    let signature = key.sign(mosaik_primitives::relay::ticket(ticket).as_bytes());
    let proof = [&key.public().as_bytes()[..], &signature.to_bytes()].concat();
    let proof = HEXLOWER.encode(&proof);
    let mut stream = TcpStream::connect(relay.address()).await.unwrap();
    let request = format!(
        "POST /ticket HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\nauthorization: Bearer {ticket}\r\n\
         x-mosaik-proof: {proof}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let read = timeout(seconds(20), stream.read_to_string(&mut answer)).await;
    read.expect("in time").unwrap();
    answer
}

async fn metric(relay: &Relay, name: &str) -> u64 {
    let text = get(relay.metrics().unwrap(), "/metrics").await;
    assert!(
        text.contains("content-type: text/plain; version=0.0.4"),
        "{text}"
    );
    let mut lines = text
        .lines()
        .filter_map(|line| line.strip_prefix("mosaik_relay_")?.strip_prefix(name));
    lines.next().expect("it is counted").trim().parse().unwrap()
}

#[tokio::test]
async fn members_of_a_network_reach_each_other_and_nobody_else() {
    let relay = start(Access::Everyone).await;
    let (ours, theirs) = (
        pass(&"ours".into()).to_string(),
        pass(&"theirs".into()).to_string(),
    );
    let mut one = Client::connect(&relay, 1, Some(&ours)).await.unwrap();
    let mut two = Client::connect(&relay, 2, Some(&ours)).await.unwrap();
    let mut other = Client::connect(&relay, 3, Some(&theirs)).await.unwrap();
    let (first, second) = (one.id, two.id);
    other.send_to(second, b"from outside").await;
    other.flush().await;
    one.send_to(second, b"hello").await;
    // The relay replaces the recipient's key with the sender's.
    let expected = [&[6], &first[..], &[0], b"hello"].concat();
    assert_eq!(two.next().await.unwrap()[..], expected);
    // Empty datagrams and batches are forwarded too.
    one.send_to(second, b"").await;
    assert_eq!(two.next().await.unwrap().len(), 34);
    one.send([&[5], &second[..], &[0, 0, 2], b"abcd"].concat())
        .await;
    assert_eq!(
        two.next().await.unwrap()[..],
        [&[7], &first[..], &[0, 0, 2], b"abcd"].concat()
    );
    assert_eq!(metric(&relay, "unroutable_total").await, 1);
    drop(one);
    assert_eq!(
        two.next().await.unwrap()[..],
        [&[8], &first[..]].concat(),
        "a disconnect notice"
    );
    relay.close().await;
}

#[tokio::test]
async fn malformed_frames_are_counted_and_ignored() {
    let relay = start(Access::Everyone).await;
    let mut client = Client::connect(&relay, 1, None).await.unwrap();
    for garbage in [
        vec![],
        vec![4],
        vec![4; 33],
        vec![5; 35],
        vec![9; 8],
        vec![200; 100],
        vec![6; 60],
    ] {
        client.send(garbage).await;
    }
    client.flush().await;
    assert_eq!(metric(&relay, "malformed_total").await, 7);
    client.send(vec![4; (64 << 10) + 1]).await;
    assert!(
        client.next().await.is_none(),
        "nobody may send so much at once"
    );
    let answer = get(relay.address(), "/relay").await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    let answer = get(relay.address(), "/generate_204").await;
    assert!(
        answer.starts_with("HTTP/1.1 204") && answer.contains("response ab1"),
        "{answer}"
    );
    assert!(
        get(relay.address(), "/elsewhere")
            .await
            .starts_with("HTTP/1.1 404")
    );
    relay.close().await;
}

fn ticket(key: &EdDsaSigningKey, seed: u8, lifetime: u64) -> String {
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap()
        .as_secs();
    let peer = SecretKey::from_bytes(&[seed; 32]).public();
    let claims = serde_json::json!({
        "sub": Digest::from_bytes(*peer.as_bytes()).to_string(),
        "aud": "ours", "iat": now, "exp": now + lifetime, "jti": seed.to_string(),
    });
    sign(&SigningKey::from(key.clone()), claims.as_object().unwrap())
}

#[tokio::test]
async fn a_client_stays_connected_while_its_ticket_is_valid() {
    let key = EdDsaSigningKey::random();
    let revocations = Revocations::new();
    let policy = Jwt::with_key(key.verifying_key()).with_revocations(revocations.clone());
    let relay = start(Access::Tickets {
        policy: Box::new(policy),
        networks: vec!["ours".into()],
    })
    .await;
    let (short, long, other) = (
        ticket(&key, 1, 3),
        ticket(&key, 2, 900),
        ticket(&key, 3, 900),
    );
    let mut expiring = Client::connect(&relay, 1, Some(&short)).await.unwrap();
    let mut revoked = Client::connect(&relay, 2, Some(&long)).await.unwrap();
    let mut good = Client::connect(&relay, 3, Some(&other)).await.unwrap();
    let refused = Client::connect(&relay, 4, Some(&long))
        .await
        .err()
        .expect("another's ticket");
    assert!(refused.contains("refused"), "{refused}");
    assert!(Client::connect(&relay, 4, None).await.is_err());
    assert!(expiring.next().await.is_none(), "the ticket has expired");
    let again = Client::connect(&relay, 1, Some(&short))
        .await
        .err()
        .expect("it has");
    assert!(again.contains("expired"), "{again}");
    let list = Revocations::parse("token 2").unwrap();
    revocations.replace(list).unwrap();
    assert!(revoked.next().await.is_none(), "the ticket is revoked");
    good.flush().await;
    relay.close().await;
}

#[tokio::test]
async fn a_client_that_renews_its_ticket_stays_and_can_reconnect() {
    let key = EdDsaSigningKey::random();
    let relay = start(Access::Tickets {
        policy: Box::new(Jwt::with_key(key.verifying_key())),
        networks: vec!["ours".into()],
    })
    .await;
    let (short, long) = (ticket(&key, 1, 3), ticket(&key, 1, 900));
    let end = Instant::now() + Duration::from_secs(5);
    let mut client = Client::connect(&relay, 1, Some(&short)).await.unwrap();
    let mut other = Client::connect(&relay, 2, Some(&ticket(&key, 2, 3)))
        .await
        .unwrap();
    let forged = ticket(&EdDsaSigningKey::random(), 1, 900);
    let answer = show(&relay, 1, &forged).await;
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");
    let answer = show(&relay, 2, &long).await;
    assert!(answer.starts_with("HTTP/1.1 403"), "of another: {answer}");
    let answer = show(&relay, 1, &long).await;
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    assert!(other.next().await.is_none(), "its ticket has expired");
    tokio::time::sleep_until(end.into()).await;
    client.flush().await;
    drop(client);
    let again = Client::connect(&relay, 1, Some(&short)).await;
    again.expect("the new one counts").flush().await;
    relay.close().await;
}

#[tokio::test]
async fn one_network_cannot_starve_others() {
    let mut config = Config::default();
    config.limits.connections_per_network = Some(2);
    config.limits.bytes_per_second_per_network = NonZeroU32::new(100_000);
    let relay = Relay::start(config).await.unwrap();
    let (greedy, modest) = (
        pass(&"greedy".into()).to_string(),
        pass(&"modest".into()).to_string(),
    );
    let mut one = Client::connect(&relay, 1, Some(&greedy)).await.unwrap();
    let mut two = Client::connect(&relay, 2, Some(&greedy)).await.unwrap();
    let full = Client::connect(&relay, 3, Some(&greedy)).await;
    let full = full.err().expect("there are two");
    assert!(full.contains("too many"), "{full}");
    let mut three = Client::connect(&relay, 3, Some(&modest)).await.unwrap();
    let mut four = Client::connect(&relay, 4, Some(&modest)).await.unwrap();
    let (first, second, other, started) = (one.id, two.id, four.id, Instant::now());
    for _ in 0..15 {
        one.send_to(second, &[0; 10_000]).await;
        two.send_to(first, &[0; 10_000]).await;
    }
    three.send_to(other, b"hello").await;
    assert_eq!(four.next().await.unwrap().len(), 39);
    assert!(
        started.elapsed() < Duration::from_secs(1),
        "other networks are not throttled"
    );
    // `one` and `two` together exceeded their network's rate limit, so their traffic is delayed.
    one.flush_past_others().await;
    two.flush_past_others().await;
    assert!(
        started.elapsed() > Duration::from_millis(1_500),
        "{:?}",
        started.elapsed()
    );
    relay.close().await;
}

#[tokio::test]
async fn a_client_over_its_rate_limit_is_throttled() {
    let mut config = Config::default();
    config.limits.bytes_per_second = NonZeroU32::new(100_000);
    let relay = Relay::start(config).await.unwrap();
    let mut one = Client::connect(&relay, 1, None).await.unwrap();
    let mut two = Client::connect(&relay, 2, None).await.unwrap();
    let (id, started) = (two.id, Instant::now());
    for _ in 0..30 {
        one.send_to(id, &[0; 10_000]).await;
    }
    for _ in 0..30 {
        assert_eq!(two.next().await.unwrap().len(), 10_034);
    }
    // The data is three times the per-second limit. A third passes at once; the rest takes 2 s.
    assert!(
        started.elapsed() > Duration::from_millis(1_900),
        "{:?}",
        started.elapsed()
    );
    assert_eq!(
        one.next().await.unwrap()[..],
        [13, 2],
        "the client is notified"
    );
    relay.close().await;
}

#[tokio::test]
async fn one_address_has_a_bounded_number_of_connections() {
    let mut config = Config::default();
    config.limits.connections_per_address = 2;
    let relay = Relay::start(config).await.unwrap();
    let one = Client::connect(&relay, 1, None).await.unwrap();
    let mut two = Client::connect(&relay, 2, None).await.unwrap();
    assert!(Client::connect(&relay, 3, None).await.is_err());
    two.flush().await;
    drop(one);
    let again = async {
        while Client::connect(&relay, 3, None).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(seconds(20), again)
        .await
        .expect("there is room again");
    relay.close().await;
}
