//! What a member publishes about its group's settings, and how peers explain a difference.

use {
    super::{ConsensusConfig, GroupConfig, GroupKey, NoOp},
    iroh::{EndpointAddr, SecretKey},
    mosaik_peers::{
        discovery::{
            Catalog,
            waiting::{Need, explanation},
        },
        peer::{
            Difference, PeerEntry,
            membership::{MAX_MEMBERSHIPS, Memberships},
        },
        util::NetworkId,
    },
    std::{collections::BTreeSet, sync::Arc},
};

fn entry(n: u8) -> PeerEntry {
    let peer = SecretKey::from_bytes(&[n; 32]).public();
    PeerEntry::starting_now(NetworkId::from("net"), EndpointAddr::new(peer))
}

fn catalog_with(others: impl IntoIterator<Item = PeerEntry>) -> Catalog {
    let local = entry(0).sign(&SecretKey::from_bytes(&[0; 32])).unwrap();
    let mut catalog = Catalog::new(Arc::new(local));
    for other in others {
        catalog.put_unsigned(Arc::new(other)).unwrap();
    }
    catalog
}

fn config(key: &str, change: impl FnOnce(&mut ConsensusConfig)) -> GroupConfig {
    let mut consensus = ConsensusConfig::default();
    change(&mut consensus);
    GroupConfig::new(GroupKey::from(key), consensus, &NoOp, Vec::new())
}

#[test]
fn membership_shows_config_differences_without_leaking_the_key() {
    let mine = config("key", |_| {});
    let difference = |other: &GroupConfig| {
        let (mine, other) = (mine.membership(), other.membership());
        assert_eq!(
            mine.difference(&other).is_none(),
            other.difference(&mine).is_none()
        );
        mine.difference(&other)
    };
    assert_eq!(difference(&config("key", |_| {})), None);
    let voters = config("key", |consensus| consensus.min_voters = 3);
    assert_eq!(difference(&voters), Some(Difference::Voters(3, 5)));
    let timing = config("key", |consensus| consensus.max_missed_heartbeats = 3);
    assert_eq!(difference(&timing), Some(Difference::Settings));
    assert_eq!(difference(&config("other", |_| {})), Some(Difference::Key));

    let published = serde_json::to_string(&mine.membership()).unwrap();
    let secret = serde_json::to_string(&mine.key().secret().as_bytes()[..4]).unwrap();
    assert!(!published.contains(&secret[..]));
}

#[test]
fn membership_is_listed_only_while_in_the_group() {
    let (one, other) = (config("one", |_| {}), config("other", |_| {}));
    let mut published = Memberships::default();
    let both = BTreeSet::from([*one.group_id(), *other.group_id()]);
    assert!(published.add(one.membership(), &both));
    assert!(!published.add(one.membership(), &both));
    assert_eq!(published.of(&both).count(), 1);
    assert_eq!(
        published.of(&BTreeSet::from([*other.group_id()])).count(),
        0
    );
    for n in 1..MAX_MEMBERSHIPS {
        let more = config(&n.to_string(), |_| {});
        assert!(published.add(more.membership(), &both));
    }
    // When the set is full, descriptions of groups that the peer is not in are evicted.
    assert!(published.add(other.membership(), &both));
    assert_eq!(published.of(&both).count(), 2);
}

// Guarantees: D1
#[test]
fn message_describes_how_groups_differ() {
    let config = |key: &str, min_voters| {
        let consensus = ConsensusConfig {
            min_voters,
            ..ConsensusConfig::default()
        };
        GroupConfig::new(GroupKey::from(key), consensus, &NoOp, Vec::new())
    };
    let member = |n, config: &GroupConfig| {
        let entry = entry(n).add_groups(*config.group_id());
        entry.describing_group(config.membership())
    };
    let mine = config("key", 3);
    let need = Need::Members(mine.membership());
    let others = [
        member(1, &mine),
        member(2, &config("key", 2)),
        member(3, &config("other", 3)),
        entry(4),
    ];
    let text = explanation(&catalog_with(others), need);
    for part in [
        "a group that needs 3 to form",
        "found 4 peers, 1 in this group",
        "1 with the same key but min_voters 2",
        "while this node has 3",
        "1 with another group key",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}
