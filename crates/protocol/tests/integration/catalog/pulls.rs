//! Checks that a peer that offers many bogus entries cannot delay fetching entries from others.

use {
    super::{
        inputs::message_from,
        world::{Keys, entry, key},
    },
    core::time::Duration,
    mosaik_primitives::{
        Digest,
        codec::Versioned,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::catalog::{
        Carried, Catalog, Config, Gossip, Input, Item, Message, NodeKey, Output, Outputs, Range,
        RangeContent, Request, Version,
    },
};

const WALL: UnixMillis = UnixMillis(1_700_000_000_000);
const VERSION: Version = Version { start: 1, seq: 1 };
/// The maximum number of items in an offer.
const OFFERED: u64 = 2_048;
const LIAR: usize = 1;
const HONEST: usize = 2;

fn catalog() -> Catalog<Keys> {
    let config = Config::new(key(0), Digest::hash(b"n"), 1, WALL);
    let mut catalog = Catalog::new(Instant::ZERO, config, Keys(key(0))).unwrap();
    let own = entry(key(0), VERSION, WALL, 200);
    catalog.handle(Instant::ZERO, Input::Publish(own), &mut Outputs::new());
    catalog
}

fn item(peer: NodeKey) -> Item {
    Item {
        peer,
        version: VERSION,
        digest: Digest::hash(b"any"),
        issued: WALL,
    }
}

/// Returns an offer of nonexistent peers, whose keys sort before the real ones.
fn invented(first: u64) -> Message {
    let items = (first..first + OFFERED).map(|n| {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&n.to_be_bytes());
        item(NodeKey(key))
    });
    Message::Offer(items.collect())
}

/// Delivers a message to the catalog, and returns the resulting pull requests by peer.
fn receive(
    catalog: &mut Catalog<Keys>,
    now: Instant,
    from: usize,
    message: &Message,
) -> Vec<(NodeKey, Vec<Request>)> {
    let mut out = Outputs::new();
    catalog.handle(now, message_from(from, message), &mut out);
    let max = catalog.max_message_bytes();
    let pulls = out.into_iter().filter_map(|output| match output {
        Output::Send { peer, bytes } => match Message::from_versioned(&bytes, max) {
            Ok(Message::Pull(requests)) => Some((peer, requests)),
            _ => None,
        },
        _ => None,
    });
    pulls.collect()
}

// Guarantees: D1
#[test]
fn false_offers_do_not_block_pulls() {
    let mut catalog = catalog();
    let mut now = Instant::from_millis(1);
    for round in 0..10 {
        receive(&mut catalog, now, LIAR, &invented(0));
        receive(&mut catalog, now, LIAR, &invented(OFFERED));
        // The honest peer's entry is requested at once, although requests to `LIAR` are pending.
        let real = key(100 + round);
        let asked = receive(&mut catalog, now, HONEST, &Message::Offer(vec![item(real)]));
        let request = Request {
            peer: real,
            version: VERSION,
        };
        assert!(asked.contains(&(key(HONEST), vec![request])), "{asked:?}");
        let carried = Carried {
            entry: entry(real, VERSION, WALL, 9_000),
            latest: None,
        };
        receive(&mut catalog, now, HONEST, &Message::Entries(vec![carried]));
        assert!(catalog.get(&real).is_some());
        now += Duration::from_millis(700);
    }
}

// Guarantees: D1
#[test]
fn source_that_does_not_deliver_gets_no_more_pulls() {
    let mut catalog = catalog();
    let start = Instant::from_millis(1);
    let first = receive(&mut catalog, start, LIAR, &invented(0));
    assert_eq!(first.len(), 1);
    let mut now = start;
    while now < start + Duration::from_mins(1) {
        now = catalog.next_deadline();
        catalog.handle(now, Input::Tick, &mut Outputs::new());
    }
    let asked = first[0].1.len() as u64;
    assert_eq!(catalog.counters().pulls, asked);
    assert!(catalog.counters().pulls_dropped >= OFFERED - asked);
}

// Guarantees: D1
#[test]
fn sync_completes_when_a_pulled_entry_arrives_by_gossip() {
    let mut catalog = catalog();
    let now = Instant::from_millis(1);
    let mut out = Outputs::new();
    catalog.handle(now, Input::SyncWith(key(HONEST)), &mut out);
    let max = catalog.max_message_bytes();
    let session = out.iter().find_map(|output| match output {
        Output::Send { bytes, .. } => match Message::from_versioned(bytes, max) {
            Ok(Message::Compare { session, .. }) => Some(session),
            _ => None,
        },
        _ => None,
    });
    let real = key(100);
    let answer = Message::Compare {
        session: session.expect("a sync session is open"),
        opener: false,
        ranges: vec![Range {
            end: None,
            content: RangeContent::Items(vec![item(real)]),
        }],
        ages: None,
    };
    assert_eq!(receive(&mut catalog, now, HONEST, &answer).len(), 1);

    // The entry arrives by broadcast before the pull is answered.
    let gossip = Gossip::Entry(entry(real, VERSION, WALL, 200));
    let mut out = Outputs::new();
    let input = Input::Gossip {
        from: key(LIAR),
        bytes: gossip.to_versioned().unwrap(),
    };
    catalog.handle(now, input, &mut out);
    assert!(catalog.get(&real).is_some());
    let ended = |output: &Output| matches!(output, Output::Synced(peer) if *peer == key(HONEST));
    assert!(out.iter().any(ended), "{out:?}");
}
