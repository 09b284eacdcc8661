//! Pins what members store. A change here makes existing logs and snapshots unreadable or diverged.

use {
    crate::{
        chain::{New, v1::Command},
        group::{Group, build, deposit, id},
        shards::v1::Relay,
        tables,
        till::{self, Broken, at, submit},
    },
    mosaik_machines::{Entry, Link, Origin, Place, Replica, Retention, Shard, Step},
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
    ("snapshot", 0x6b15_ed38_5739_8f7f),
    ("statement", 0x5d61_600c_a898_6407),
    ("stored", 0xf40c_a6ba_2504_8ee0),
    ("vote", 0x3621_3b12_1ee5_0484),
];

const OF_SHARDS: [(&str, u64); 3] = [
    ("exchange", 0x216e_95ff_d12a_bda9),
    ("found shard", 0x684e_0a8e_f0a3_0c58),
    ("snapshot", 0x07c7_388d_a5dd_77fe),
];

const OF_TIMERS_AND_PANICS: [(&str, u64); 7] = [
    ("absent", 0xff19_0312_a386_10fc),
    ("panicked", 0xaa10_95dd_e3e2_121c),
    ("published", 0x83b0_d06c_52de_60ab),
    ("resume", 0x5f94_487a_d43b_fde4),
    ("skip", 0x10b6_7a82_9c6e_fb46),
    ("snapshot", 0x7c5f_de51_2e11_2b7f),
    ("tick", 0xd3df_a174_ceb0_37c5),
];

const OF_TABLES: [(&str, u64); 4] = [
    ("found", 0x90b7_b03a_d8c0_a7f4),
    ("purge", 0xad1b_d5a5_d8f6_de1d),
    ("snapshot", 0x239f_53b2_61c5_633d),
    ("vote", 0xccf6_45ad_099d_8c1e),
];

const OF_HISTORY: [(&str, u64); 7] = [
    ("convert", 0xe14b_022a_9e27_33a6),
    ("forget", 0xefd6_da84_d8f0_9a1b),
    ("migrate", 0x995f_bd75_437f_99e9),
    ("replay", 0xe40d_5bb8_bb4a_91e3),
    ("retain", 0xd2a0_b45f_6563_2cb2),
    ("snapshot", 0x86e2_b702_3e0c_5108),
    ("steps", 0x9ed5_2688_ffb2_7132),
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
        Entry::Absent(_) => "absent",
        Entry::Panicked { .. } => "panicked",
        Entry::Skip { .. } => "skip",
        Entry::Purge => "purge",
        Entry::Retain(_) => "retain",
        Entry::Forget => "forget",
        Entry::Replay { .. } => "replay",
        Entry::Try { .. } => "try",
        Entry::Migrate { .. } => "migrate",
        Entry::Convert(_) => "convert",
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

#[test]
fn the_entries_and_snapshots_of_timers_and_panics_keep_their_formats() {
    let mut group = Group::of::<Broken>(3);
    (group.lineage, group.unreachable) = (Some(Digest::zero()), vec![2]);
    group.connect(2, false);
    let bills = till::Command::Emit("bills".to_owned(), 2);
    let later = at(1, u64::MAX, bills.clone());
    submit(&mut group, 10, &[bills.clone(), at(0, 0, bills), later]);
    crate::timers::publish(&mut group, Link::default());
    group.settle();
    // An order keeps a line of the tests out of the snapshot.
    group.unwanted = vec![(group.log.len() as u64 + 2) * 1_000_000];
    group.start(1, build::<Broken>(), None, None);
    while group.step(1).is_some() {}
    group.do_duties(1);
    submit(&mut group, 20, &[till::Command::Add(1)]);
    group.do_duties(1);
    assert_eq!(group.status(0).skips, 1);
    let mut found = BTreeMap::from([("snapshot", group.save(0))]);
    submit(&mut group, 30, &[till::Command::Add(9)]);
    group.do_duties(0);
    let report = group.log.pop().unwrap().0.encode();
    let location = report
        .windows(6)
        .position(|text| text == b"crates")
        .unwrap();
    found.insert("panicked", report[..location - 1].to_vec());
    assert_pinned(found, &group, &OF_TIMERS_AND_PANICS);
}

#[test]
fn the_types_digests_and_snapshots_of_tables_keep_their_formats() {
    let mut group = tables::launched(1);
    group.append(Entry::Purge);
    let batch = till::batch(&group, 10, &[]);
    group.append(Entry::Submit(batch));
    group
        .execute_as(Some(7), &tables::Command::Remove(0, 30))
        .unwrap();
    group.settle();
    let types = group.active().id();
    assert_eq!(types, 0x6483_795b_8d52_7867);
    let found = BTreeMap::from([("snapshot", group.save(0))]);
    assert_pinned(found, &group, &OF_TABLES);
}

#[test]
fn the_history_and_its_entries_keep_their_formats() {
    let retention = Retention {
        age_ms: 1 << 20,
        bytes: 1 << 20,
    };
    let mut group = crate::history::recording::<Broken>(retention);
    group.append(Entry::Forget);
    submit(&mut group, 10, &[at(0, 0, till::Command::Add(1))]);
    group.settle();
    let steps = group.replica(0).steps(0, usize::MAX).unwrap();
    let found = BTreeMap::from([
        ("snapshot", group.save(0)),
        ("steps", Step::encode_all(&steps)),
    ]);
    let (era, roll, version, voters, tried) = (1, 2, 3, group.voters(), 4);
    let migrate = Entry::Migrate {
        era,
        roll,
        version,
        voters,
        tried,
    };
    let place = Place {
        term: 1,
        time_ms: 0,
    };
    let unapplied = [
        migrate,
        Entry::Convert(5),
        Entry::Replay {
            steps,
            is_last: true,
        },
    ];
    group.log.extend(unapplied.map(|entry| (entry, place)));
    assert_pinned(found, &group, &OF_HISTORY);
}

/// The fixtures have the first two histories above as 0.8.0 wrote them: a log, and a snapshot from its middle.
#[test]
fn the_logs_and_snapshots_of_0_8_0_open() {
    type Fixture = (Vec<(Vec<u8>, u64, u64)>, Vec<u8>);
    let chain = &include_bytes!("../fixtures/chain-0.8.0.bin")[..];
    let relay = &include_bytes!("../fixtures/shard-0.8.0.bin")[..];
    for (fixture, build, shard, held) in [
        (chain, build::<New>(), Shard::default(), (1, 0)),
        (
            relay,
            build::<Relay>(),
            Shard { index: 1, count: 2 },
            (0, 1),
        ),
    ] {
        let (log, snapshot): Fixture = postcard::from_bytes(fixture).unwrap();
        let [replayed, restored] = [None, Some(snapshot)].map(|snapshot| {
            let mut replica = Replica::new(build.clone(), id(7), 1, "").of_shard(shard);
            if let Some(snapshot) = snapshot {
                replica.restore(&snapshot);
            }
            for (entry, term, time_ms) in &log[replica.index() as usize..] {
                let (term, time_ms) = (*term, *time_ms);
                replica.apply(entry, Place { term, time_ms });
                replica.take_job().into_iter().for_each(|job| job());
                // The logs have the old release's digests.
                assert_eq!(replica.stopped(), None);
            }
            replica.status()
        });
        assert_eq!(
            (replayed.held_outputs, replayed.pair(0).unconfirmed()),
            held
        );
        assert_eq!(replayed, restored);
    }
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
