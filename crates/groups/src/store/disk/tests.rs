//! Tests the stored state that members recover after a crash.

use {
    super::*,
    mosaik_primitives::time::UnixMillis,
    mosaik_protocol::consensus::{
        Core, Genesis, GroupKeyId, Index, Lineage, Member, Membership, OpRun, Origin, Output,
        PeerKey, SnapshotMeta as Meta, entry::encode_commands,
    },
    mosaik_storage::MemoryStore,
};

fn entry(index: u64, term: u64) -> Entry {
    Entry {
        index: LogIndex(index),
        term: Term(term),
        body: Bytes::from_static(b"entry"),
    }
}

fn log() -> DiskLog {
    DiskLog {
        group: Digest::hash(b"group"),
        incarnation: Incarnation(7),
        hard_state: None,
        is_suspect: false,
    }
}

/// Applies the writes to a new store. Returns its state and the terms of its entries.
fn stored(log: &mut DiskLog, steps: Vec<Vec<Write>>) -> (GroupState, Vec<u64>) {
    let mut store = MemoryStore::default();
    store.open(log.group, log.incarnation).expect("opened");
    for writes in steps {
        for batch in log.batches(writes) {
            store.write(batch).expect("a valid batch");
        }
    }
    let state = store.load(log.group).expect("loaded").expect("there");
    let all = state.base.index + 1..=state.last.index;
    let entries = store.entries(log.group, all, usize::MAX).expect("read");
    (state, entries.iter().map(|entry| entry.term).collect())
}

#[test]
fn writes_are_batched_in_order() {
    let append = |range: std::ops::RangeInclusive<u64>, term| {
        Write::Append(range.map(|index| entry(index, term)).collect())
    };
    let hard = Bytes::from_static(b"hard");
    let (state, terms) = stored(
        &mut log(),
        vec![
            vec![Write::HardState(hard.clone()), append(1..=5, 1)],
            // A follower whose log is replaced twice in one step.
            vec![
                Write::Truncate(LogIndex(4)),
                append(4..=6, 2),
                Write::Truncate(LogIndex(6)),
                append(6..=7, 3),
                Write::Compact(LogIndex(2)),
            ],
        ],
    );
    assert_eq!(terms, [1, 2, 2, 3, 3]);
    assert_eq!((state.base.index, state.hard_state), (2, Some(hard)));
}

#[test]
fn lineage_change_keeps_hard_state_and_incarnation() {
    let hard = |text: &'static str| Write::HardState(Bytes::from_static(text.as_bytes()));
    let mut log = log();
    let (state, terms) = stored(
        &mut log,
        vec![
            vec![hard("old"), Write::Append(vec![entry(1, 1)])],
            vec![
                hard("new"),
                Write::Reset(Position::ZERO),
                Write::Append(vec![entry(1, 9)]),
            ],
            vec![Write::Reset(Position::ZERO)],
        ],
    );
    assert!(terms.is_empty() && state.last.index == 0);
    assert_eq!(state.hard_state, Some(Bytes::from_static(b"new")));
    assert_eq!(state.incarnation, Incarnation(7));
}

const PEER: PeerKey = PeerKey([3; 32]);

fn me() -> Member {
    Member::new(PEER, 7)
}

fn alone() -> Membership {
    Membership::new(vec![me()], vec![], vec![]).expect("a single voter is a valid membership")
}

/// Builds a log of a genesis entry followed by entries with one command each.
fn member_log(entries: u64) -> Vec<Entry> {
    let genesis = EntryBody::Genesis(Genesis {
        group: GroupKeyId([1; 32]),
        founder: me(),
        membership: alone(),
        nonce: 5,
    });
    let bodies = (1..=entries).map(|index| {
        if index == 1 {
            return genesis.encode();
        }
        let run = OpRun {
            origin: Origin::Member(me()),
            first: index - 1,
            count: 1,
        };
        encode_commands(UnixMillis(index), &[run], [Bytes::from_static(b"c")].iter())
    });
    (1..)
        .zip(bodies)
        .map(|(index, body)| Entry {
            index: LogIndex(index),
            term: Term(1),
            body,
        })
        .collect()
}

/// Builds a store that holds a fully committed `member_log`.
fn holding(entries: u64) -> (MemoryStore, DiskLog) {
    let (mut store, mut log) = (MemoryStore::default(), log());
    store.open(log.group, log.incarnation).expect("opened");
    let hard = HardState {
        member: me(),
        lineage: Lineage([9; 32]),
        term: Term(1),
        commit: LogIndex(entries),
        ..HardState::default()
    };
    let writes = vec![
        Write::HardState(hard.encode()),
        Write::Append(member_log(entries)),
    ];
    for batch in log.batches(writes) {
        store.write(batch).expect("written");
    }
    (store, log)
}

fn snapshot(index: u64) -> Meta {
    Meta {
        last: Position::new(Term(1), LogIndex(index)),
        commands: Index(index - 1),
        membership: alone(),
        ..Meta::default()
    }
}

/// Restarts a member. Returns `[log start, log end, applied index]` and, for the first entry to
/// apply, its index and the number of commands before it.
fn restarted(store: &mut MemoryStore, log: &DiskLog) -> ([u64; 3], Option<(u64, u64)>) {
    let opened = open(store, log.group, 1).expect("opened");
    let config = consensus::Config::new(GroupKeyId([1; 32]), PEER, 7, 1);
    let mut out = Vec::new();
    let core = Core::new(config, opened.restored, Instant::ZERO, &mut out).expect("started");
    let status = core.status();
    let places = [status.base.0, status.last.index.0, status.applied.0];
    let first = out.iter().find_map(|output| match output {
        Output::Apply(entries) => entries.first(),
        _ => None,
    });
    (
        places,
        first.map(|first| (first.entry.index.0, first.before.0)),
    )
}

fn install(log: &DiskLog, meta: &Meta) -> WriteBatch {
    installation(log.group, meta, 1)
}

#[test]
fn crash_during_compaction_leaves_the_log_or_the_snapshot() {
    let (mut store, log) = holding(100);
    let before = restarted(&mut store, &log);
    assert_eq!(before, ([0, 100, 0], Some((1, 0))));
    store
        .write(WriteBatch::new(log.group).stage(0, "state"))
        .expect("staged");
    assert_eq!(restarted(&mut store, &log), before, "not installed yet");
    store
        .write(install(&log, &snapshot(60)))
        .expect("installed");
    let (places, first) = restarted(&mut store, &log);
    assert_eq!(places, [0, 100, 60], "the log is not compacted yet");
    assert_eq!(first, Some((61, 59)), "the first entry after the snapshot");
    store
        .write(WriteBatch::new(log.group).compact_through(50))
        .expect("cut");
    let (places, first) = restarted(&mut store, &log);
    assert_eq!((&places[1..], first), (&[100, 60][..], Some((61, 59))));
    assert!((50..=51).contains(&places[0]), "{places:?}");
}

#[test]
fn crash_during_snapshot_install_leaves_the_old_or_new_state() {
    let (mut store, log) = holding(10);
    store
        .write(WriteBatch::new(log.group).stage(0, "state"))
        .expect("staged");
    assert_eq!(restarted(&mut store, &log).0, [0, 10, 0]);
    store
        .write(install(&log, &snapshot(90)))
        .expect("installed");
    assert_eq!(restarted(&mut store, &log).0, [90, 90, 90]);
    assert_eq!(open(&mut store, log.group, 1).expect("opened").chunks, 1);
    // The log continues after the snapshot.
    let mut log = log;
    let next = Entry {
        index: LogIndex(91),
        ..member_log(2).remove(1)
    };
    for batch in log.batches(vec![Write::Append(vec![next])]) {
        store.write(batch).expect("it follows");
    }
    assert_eq!(restarted(&mut store, &log).0, [90, 91, 90]);
}

#[test]
fn the_commands_in_a_saved_state_are_committed_after_a_restart() {
    // The last command of the state, as its term and number, and the resulting commit index.
    for (term, commands, commit) in [
        (1, 9, 10),
        (1, 10, 11),
        (1, 14, 15),
        (1, 30, 20),
        (2, 14, 10),
    ] {
        let (mut store, mut log) = holding(20);
        let mut hard = open(&mut store, log.group, 1)
            .unwrap()
            .restored
            .hard_state
            .unwrap();
        hard.commit = LogIndex(10);
        for batch in log.batches(vec![Write::HardState(hard.encode())]) {
            store.write(batch).expect("written");
        }
        let saved = Cursor::new(term.into(), commands.into());
        let writer = crate::store::ChunkWriter::new(&mut store, log.group, saved);
        writer.finish().expect("saved");
        store
            .write(install(&log, &snapshot(10)))
            .expect("installed");
        let hard = open(&mut store, log.group, 1).unwrap().restored.hard_state;
        assert_eq!(hard.unwrap().commit, LogIndex(commit), "{saved:?}");
    }
}

#[test]
fn lineage_change_discards_the_old_snapshot() {
    let (mut store, mut log) = holding(100);
    store
        .write(WriteBatch::new(log.group).stage(0, "state"))
        .expect("staged");
    store
        .write(install(&log, &snapshot(60)))
        .expect("installed");
    for batch in log.batches(vec![Write::Reset(Position::ZERO)]) {
        store.write(batch).expect("written");
    }
    let opened = open(&mut store, log.group, 1).expect("opened");
    assert!(opened.restored.snapshot.is_none() && opened.restored.entries.is_empty());
    assert_eq!(opened.chunks, 0);
}
