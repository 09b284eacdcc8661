//! A fixed-window rate limit shared by several servers. A client gets the same quota however it
//! spreads its requests over them.

use {
    mosaik::{
        Network,
        collections::{CollectionConfig, Map},
        groups::ConsensusConfig,
        network::{NetworkError, Preset},
    },
    std::{
        error::Error,
        time::{Duration, Instant},
    },
    tokio::task::JoinSet,
};

/// Maximum number of requests per client and window.
const LIMIT: u32 = 20;
const WINDOW: Duration = Duration::from_secs(5);

type Failure = Box<dyn Error + Send + Sync>;

/// Maps each client to its remaining requests. An entry expires at the end of its window.
#[derive(Clone)]
struct Limiter(Map<String, u32>);

impl Limiter {
    async fn allows(&self, client: &str) -> Result<bool, Failure> {
        let Self(left) = self;
        loop {
            // The decrement is not applied if the client has no entry or its count is zero.
            if left.add(client.to_owned(), -1).await?.applied() {
                return Ok(true);
            }
            if left.get(client) == Some(0) {
                return Ok(false);
            }
            let begins = left
                .transaction()
                .expect(client.to_owned(), None)
                .insert_with_ttl(client.to_owned(), LIMIT - 1, WINDOW);
            if begins.commit().await?.applied() {
                return Ok(true);
            }
            // Another server started the window first, so retry.
        }
    }
}

async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

/// Sends three times the limit concurrently, across all servers. Returns how many were allowed.
async fn flood(servers: &[Limiter]) -> Result<u32, Failure> {
    let mut requests = JoinSet::new();
    for server in servers.iter().cycle().take(LIMIT as usize * 3) {
        let server = server.clone();
        requests.spawn(async move { server.allows("alice").await });
    }
    let mut allowed = 0;
    while let Some(answer) = requests.join_next().await {
        allowed += u32::from(answer??);
    }
    Ok(allowed)
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let name = format!("limits-{}", std::process::id());
    // Require three voters, so that the servers cannot each bootstrap a separate map.
    let consensus = ConsensusConfig::builder().with_min_voters(3).build()?;
    let config = CollectionConfig::default().with_consensus(consensus);
    let (mut nodes, mut servers) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let network = join(&name).await?;
        let left = Map::writer_with_config(&network, "example.requests-left", config.clone());
        servers.push(Limiter(left));
        nodes.push(network);
    }
    for Limiter(left) in &servers {
        left.when().online().await;
    }

    let begun = Instant::now();
    let allowed = flood(&servers).await?;
    println!("{allowed} of {} requests were let through", LIMIT * 3);
    // On a very slow machine, a second window may have started.
    assert!(allowed == LIMIT || begun.elapsed() > WINDOW / 2);

    // Wait for the entry to expire, which ends the window on all servers.
    let Limiter(left) = &servers[2];
    loop {
        let updated = left.when().updated();
        if !left.contains_key("alice") {
            break;
        }
        updated.await;
    }
    assert!(servers[0].allows("alice").await?);
    println!("alice can come again");
    Ok(())
}
