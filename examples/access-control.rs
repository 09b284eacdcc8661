//! A stream that admits only consumers with a valid ticket (an expiring JWT). The signing key is
//! rotated without interrupting the stream.

use {
    mosaik::{
        Network, PeerId,
        futures::{SinkExt, StreamExt},
        network::{NetworkError, Preset},
        streams::consumer::ConsumerEvent,
        tickets::{
            ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, KeySet, SigningKey, Ticket,
        },
    },
    std::error::Error,
};

const PRICES: &str = "example.prices";

async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

/// A ticket issuer. It keeps the signing key and publishes only the public key.
struct Issuer {
    key: SigningKey,
    public: String,
}

impl Issuer {
    fn open(id: &str) -> Self {
        let key = EdDsaSigningKey::random();
        Self {
            public: key.verifying_key().to_jwk(id),
            key: SigningKey::from(key).with_id(id),
        }
    }

    fn ticket(&self, peer: PeerId) -> Ticket {
        let tickets = JwtTicketBuilder::new(self.key.clone()).claim("plan", "gold");
        tickets.expires_in(ChronoDuration::hours(1)).build(&peer)
    }
}

/// Returns the public keys as a key set (JWKS), which a real program reads from a file or server.
fn published(issuers: &[&Issuer]) -> String {
    let keys: Vec<_> = issuers
        .iter()
        .map(|issuer| issuer.public.as_str())
        .collect();
    format!("{{\"keys\": [{}]}}", keys.join(", "))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = format!("access-{}", std::process::id());
    let (old, new) = (Issuer::open("2026"), Issuer::open("2027"));

    let exchange = join(&name).await?;
    let keys = KeySet::new("example.office", &published(&[&old]))?;
    let gold = Jwt::with_jwks(keys.clone()).require_claim("plan", "gold");
    let producer = exchange.streams().producer::<f64>().with_stream_id(PRICES);
    let mut prices = producer.require_ticket(gold).build()?;

    // The producer refuses a consumer without a ticket.
    let alice = join(&name).await?;
    let mut feed = alice
        .streams()
        .consumer::<f64>()
        .with_stream_id(PRICES)
        .build();
    let mut events = feed.events();
    while let Some(event) = events.next().await {
        if let ConsumerEvent::Refused { reason, .. } = event {
            println!(
                "alice without a ticket: {}",
                String::from_utf8_lossy(&reason.reason)
            );
            break;
        }
    }

    let first = old.ticket(alice.local().id());
    alice.discovery().add_ticket(first.clone());
    prices.send(1.08).await?;
    println!("alice with a ticket: {:?}", feed.recv().await);

    // Rotate the key: give the validator the new key, reissue the tickets, then remove the old key.
    // The subscription continues throughout.
    keys.replace(&published(&[&old, &new]))?;
    let second = new.ticket(alice.local().id());
    alice.discovery().add_ticket(second.clone());
    alice.discovery().remove_ticket(first.id());
    // Removing the old key before the new ticket has arrived would end the subscription.
    let mut catalog = exchange.discovery().catalog_watch();
    let arrived = catalog.wait_for(|catalog| {
        let entry = catalog.get(&alice.local().id());
        entry.is_some_and(|entry| entry.tickets().contains_key(&second.id()))
    });
    drop(arrived.await?);
    keys.replace(&published(&[&new]))?;
    prices.send(1.09).await?;
    println!(
        "alice with a ticket of the new key: {:?}",
        feed.recv().await
    );

    // Removing the ticket ends the subscription.
    alice.discovery().remove_tickets_of(Jwt::CLASS);
    while let Some(event) = events.next().await {
        if let ConsumerEvent::Disconnected { reason, .. } = event {
            println!(
                "alice without a ticket: {}",
                String::from_utf8_lossy(&reason.reason)
            );
            return Ok(());
        }
    }
    Err("the feed continued without a ticket".into())
}
