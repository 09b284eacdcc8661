//! Authentication of a running node to its relays, on loopback.

use {
    mosaik::{
        Digest, Network, SecretKey,
        network::{Preset, RelayHealth, RelayMode, RelayTokenError},
    },
    mosaik_jwt::{EdDsaSigningKey, Jwt, SigningKey, sign},
    mosaik_relay::{Access, Config, Relay},
    std::{
        net::SocketAddr,
        time::{Duration, Instant, SystemTime},
    },
    testkit::seconds,
};

const NETWORK: &str = "tokens";

async fn relay(key: &EdDsaSigningKey, address: SocketAddr) -> Relay {
    let mut config = Config::default();
    config.address = address;
    config.access = Access::Tickets {
        policy: Box::new(Jwt::with_key(key.verifying_key())),
        networks: vec![NETWORK.into()],
    };
    Relay::start(config).await.expect("a relay on loopback")
}

fn ticket(key: &EdDsaSigningKey, peer: &SecretKey, lifetime: u64) -> String {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.expect("it is later").as_secs();
    let claims = serde_json::json!({
        "sub": Digest::from_bytes(*peer.public().as_bytes()).to_string(),
        "aud": NETWORK, "iat": now, "exp": now + lifetime,
    });
    let claims = claims.as_object().expect("claims");
    sign(&SigningKey::from(key.clone()), claims)
}

async fn wait(network: &Network, what: &str, accept: impl Fn(&RelayHealth) -> bool) {
    let limit = Instant::now() + seconds(60);
    while !network.status().relay.as_ref().is_some_and(&accept) {
        let relay = network.status().relay;
        assert!(Instant::now() < limit, "not in time: {what}: {relay:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_ticket_keeps_the_relay_session_and_allows_reconnecting() {
    let (key, peer) = (EdDsaSigningKey::random(), SecretKey::generate());
    let first = relay(&key, ([127, 0, 0, 1], 0).into()).await;
    let address = first.address();
    let url = format!("http://{address}").parse().expect("a URL");
    let started = Instant::now();
    let network = Network::builder(NETWORK)
        .open()
        .with_preset(Preset::Local)
        .with_secret_key(peer.clone())
        .with_relay_mode(RelayMode::custom([url]))
        .with_relay_token(ticket(&key, &peer, 10))
        .build()
        .await
        .expect("a network");
    wait(&network, "connected", |relay| relay.is_connected).await;

    let forged = ticket(&EdDsaSigningKey::random(), &peer, 900);
    let refused = network.set_relay_token(&forged).await;
    assert!(
        matches!(refused, Err(RelayTokenError::Refused { .. })),
        "{refused:?}"
    );
    let invalid = network.set_relay_token("two words").await;
    assert!(matches!(invalid, Err(RelayTokenError::Invalid(_))));
    // Editors may save a token with a byte order mark and CRLF.
    let renewed = format!("\u{feff}{}\r\n", ticket(&key, &peer, 900));
    network.set_relay_token(&renewed).await.expect("it is good");

    // Keep checking until the first ticket has expired. The relay checks for expiry every second.
    while started.elapsed() < Duration::from_secs(13) {
        let relay = network.status().relay.expect("one");
        assert!(relay.is_connected, "{relay:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    first.close().await;
    wait(&network, "it is gone", |relay| {
        !relay.is_connected && relay.problem.as_deref() == Some("it accepts no connections")
    })
    .await;
    // iroh still connects with the expired ticket, so the node must send its new ticket to the
    // restarted relay itself.
    let second = relay(&key, address).await;
    wait(&network, "connected again", |relay| relay.is_connected).await;
    network.close().await;
    second.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_one_relay_refuses_uses_another_and_says_so() {
    let (key, peer) = (EdDsaSigningKey::random(), SecretKey::generate());
    let strict = relay(&key, ([127, 0, 0, 1], 0).into()).await;
    let open = Relay::start(Config::default()).await.expect("a relay");
    let url = |relay: &Relay| {
        format!("http://{}", relay.address())
            .parse()
            .expect("a URL")
    };
    let start = |relays: Vec<_>| {
        Network::builder(NETWORK)
            .open()
            .with_preset(Preset::Local)
            .with_secret_key(peer.clone())
            .with_relay_mode(RelayMode::custom(relays))
            .build()
    };
    let alone = start(vec![url(&strict)]).await.expect("a network");
    wait(&alone, "a refusal", |relay| {
        let problem = relay.problem.as_deref().unwrap_or_default();
        !relay.is_connected && problem.contains("asks for a ticket")
    })
    .await;
    alone.close().await;
    let both = start(vec![url(&strict), url(&open)])
        .await
        .expect("a network");
    let open_url = url(&open);
    wait(&both, "the other relay", |relay| {
        relay.is_connected && relay.url == open_url
    })
    .await;
    both.close().await;
    strict.close().await;
    open.close().await;
}
