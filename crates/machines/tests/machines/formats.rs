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

const fn kind(entry: &Entry) -> &'static str {
    match entry {
        Entry::Found { .. } => "found",
        Entry::Statement(_) => "statement",
        Entry::RollCall => "roll call",
        Entry::Activate { .. } => "activate",
        Entry::Execute(_) => "execute",
        Entry::Lead => "lead",
        Entry::Mark { .. } => "mark",
        Entry::Vote { .. } => "vote",
        Entry::Destination { .. } => "destination",
        Entry::Stored { .. } => "stored",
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
    let mut found = BTreeMap::from([("snapshot", group.save(0))]);
    group.upgrade();
    for (entry, _) in &group.log {
        found.entry(kind(entry)).or_default().extend(entry.encode());
    }
    let hash =
        |bytes: &[u8]| u64::from_le_bytes(*Digest::hash(bytes).as_bytes().first_chunk().unwrap());
    let found: Vec<_> = found.iter().map(|(kind, it)| (*kind, hash(it))).collect();
    assert_eq!(found, PINNED, "{found:#x?}");
}
