//! Pins what members store. A change here makes existing logs and snapshots unreadable or diverged.

use {
    crate::{
        chain::v1::Command,
        group::{Group, deposit},
    },
    mosaik_machines::{Entry, Origin},
    mosaik_primitives::Digest,
    std::collections::BTreeMap,
};

/// The hashes of all entries of each kind in one history, and of a snapshot.
const PINNED: [(&str, u64); 11] = [
    ("activate", 0x8df0_8336_74ec_2197),
    ("destination", 0x10ef_ef69_7b36_66c4),
    ("execute", 0xcfdd_983b_1b03_2d16),
    ("found", 0x9802_fe2d_3c72_fb20),
    ("lead", 0x0e56_7619_8700_1e74),
    ("mark", 0x105d_dce3_04ca_ec5d),
    ("roll call", 0x9d0e_780f_0470_d7b7),
    ("snapshot", 0xfbb2_ea2e_e5a2_cbd1),
    ("statement", 0x5d61_600c_a898_6407),
    ("stored", 0xf40c_a6ba_2504_8ee0),
    ("vote", 0x3621_3b12_1ee5_0484),
];

const OF_SHARDS: [(&str, u64); 3] = [
    ("exchange", 0x069a_3bb7_adc7_6c4b),
    ("found shard", 0x684e_0a8e_f0a3_0c58),
    ("snapshot", 0x99ab_e116_3bd0_94e7),
];

const fn kind(entry: &Entry) -> &'static str {
    match entry {
        Entry::Found { .. } => "found",
        Entry::Statement(_) => "statement",
        Entry::RollCall => "roll call",
        Entry::Activate { .. } => "activate",
        Entry::Execute(_) => "execute",
        Entry::Submit(_) => "submit",
        Entry::SubmitWhole(_) => "submit whole",
        Entry::Lead => "lead",
        Entry::Mark { .. } => "mark",
        Entry::Vote { .. } => "vote",
        Entry::Destination { .. } => "destination",
        Entry::Stored { .. } => "stored",
        Entry::FoundShard { .. } => "found shard",
        Entry::Exchange { .. } => "exchange",
        Entry::Tick { .. } => "tick",
        Entry::Resume { .. } => "resume",
        Entry::Published { .. } => "published",
        Entry::Absent { .. } => "absent",
        Entry::Panicked { .. } => "panicked",
        Entry::Skip { .. } => "skip",
    }
}

#[test]
fn entries_digests_and_snapshots_keep_their_formats() {
    // With one account, the `HashMap`s of version 1 have one order.
    let mut group = Group::launched();
    (group.term, group.has_topic) = (2, true);
    group.settle();
    let era = group.status(0).era;
    for _ in 0..2 {
        group.append(group.batch(Origin::Leader { era }, None, &Command::Seal));
    }
    group.append(Entry::Stored { era, count: 1 });
    group.execute_as(Some(7), &deposit(300)).unwrap();
    group.now *= 2;
    assert!(group.do_duties(0) && group.do_duties(1), "marks are open");
    let found = BTreeMap::from([("snapshot", group.save(0))]);
    group.upgrade();
    assert_pinned(found, &group, &PINNED);
}

#[test]
fn the_entries_and_snapshots_of_shards_keep_their_formats() {
    let group = crate::shards::with_every_step();
    let found = BTreeMap::from([("snapshot", group.save(0))]);
    assert_pinned(found, &group, &OF_SHARDS);
}

/// Adds the group's entries to `found`, and compares the kinds that are `pinned`.
fn assert_pinned(mut found: BTreeMap<&str, Vec<u8>>, group: &Group, pinned: &[(&str, u64)]) {
    for (entry, _) in &group.log {
        found.entry(kind(entry)).or_default().extend(entry.encode());
    }
    found.retain(|kind, _| pinned.iter().any(|(name, _)| name == kind));
    let hash =
        |bytes: &[u8]| u64::from_le_bytes(*Digest::hash(bytes).as_bytes().first_chunk().unwrap());
    let found: Vec<_> = found.iter().map(|(kind, it)| (*kind, hash(it))).collect();
    assert_eq!(found, pinned, "{found:#x?}");
}
