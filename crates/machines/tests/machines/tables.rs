//! Histories of machines with tables: limits, mistakes, damage and purges.

use {
    crate::group::{Group, build, client, id},
    bytes::Bytes,
    core::panic::AssertUnwindSafe,
    mosaik_machines::{
        Build, Context, Entry, Error, Machine, Replica, Reply, RowPage, RowTooLarge, Stopped,
        Table, Tables,
    },
    mosaik_primitives::prng::Prng,
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, panic::catch_unwind},
};

// The builds of a `Cellar`.
const PLAIN: u8 = 0;
const UNLISTED: u8 = 1;
const LISTED_TWICE: u8 = 2;
const NAMELESS: u8 = 3;
const STOCKED: u8 = 4;
const OVERSTOCKED: u8 = 5;
const RENAMED: u8 = 6;
/// Stores other values than it is given.
const FAULTY: u8 = 7;

const MIB: u32 = 1 << 20;

#[derive(Serialize, Deserialize)]
pub(crate) struct Cellar<const BUILD: u8 = PLAIN, const VERSION: u32 = 1> {
    rows: Table<String, Bytes>,
}

impl<const BUILD: u8, const VERSION: u32> Default for Cellar<BUILD, VERSION> {
    fn default() -> Self {
        let mut rows = Table::new();
        if let STOCKED | OVERSTOCKED = BUILD {
            let len = if BUILD == STOCKED { 5 } else { 2 * MIB };
            rows.insert(&name(0), &filled(1, len)).unwrap();
        }
        Self { rows }
    }
}

/// Like a [`Cellar`], before its map has become a table.
#[derive(Default, Serialize, Deserialize)]
struct Pantry {
    rows: BTreeMap<String, Bytes>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    /// Gives each key of a range a value, which has this byte this often.
    Fill(u32, u32, u8, u32),
    Remove(u32, u32),
    /// Writes a key and a value of these lengths in three ways. Returns the bytes that were refused.
    Try(u32, u32),
    /// Returns the length of a key's value, or 0 if reading that unwinds.
    Peek(u32),
    /// Returns the number of rows, by reading them.
    Count,
    /// Reads a key, and then removes it twice. Returns how often the key was found.
    RemoveTwice(u32),
}

use Command::{Count, Fill, Peek, Remove, RemoveTwice, Try};

fn name(key: u32) -> String {
    format!("{key:06}")
}

fn filled(byte: u8, len: u32) -> Bytes {
    vec![byte; len as usize].into()
}

// The queries of a `Cellar`.
const LEN: u8 = 0;
const SCAN: u8 = 1;
const SCAN_AND_CATCH: u8 = 2;
const LOOK_UP_TO_THE_LIMIT: u8 = 3;
const LOOK_UP_PAST_THE_LIMIT: u8 = 4;

impl<const BUILD: u8, const VERSION: u32> Machine for Cellar<BUILD, VERSION> {
    const VERSION: u32 = VERSION;
    type Command = Command;
    type Outcome = u64;
    type Query = u8;
    type Answer = u64;
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        let names = match BUILD {
            UNLISTED => &[][..],
            LISTED_TWICE => &["rows", "rows"],
            NAMELESS => &[""],
            RENAMED => &["lines"],
            _ => &["rows"],
        };
        for name in names {
            all.add(name, &mut self.rows);
        }
    }

    fn apply(&mut self, command: Command, _: &mut Context<'_, Self>) -> u64 {
        let rows = &mut self.rows;
        match command {
            Fill(from, to, byte, len) => {
                let value = filled(byte + u8::from(BUILD == FAULTY), len);
                (from..to).for_each(|key| rows.insert(&name(key), &value).unwrap());
            }
            Remove(from, to) => (from..to).for_each(|key| assert!(rows.remove(&name(key)))),
            Try(key_len, len) => {
                let (key, value) = ("k".repeat(key_len as usize), filled(1, len));
                let result = rows.insert_new(&key, &value);
                assert_eq!(rows.insert(&key, &value), result);
                assert_eq!(rows.update(&key, |row| *row = Some(value)), result);
                return match result {
                    Err(RowTooLarge::Key { bytes, .. }) if key_len > 1 => bytes as u64,
                    Err(RowTooLarge::Value { bytes, .. }) if key_len == 1 => bytes as u64,
                    other => other.map(|()| 0).unwrap(),
                };
            }
            Peek(key) => {
                let found = catch_unwind(AssertUnwindSafe(|| rows.get(&name(key))));
                return found.ok().flatten().map_or(0, |value| value.len() as u64);
            }
            Count => return rows.iter().count() as u64,
            RemoveTwice(key) => {
                let key = name(key);
                let found = [
                    rows.contains_key(&key),
                    rows.remove(&key),
                    rows.remove(&key),
                ];
                return found.into_iter().map(u64::from).sum();
            }
        }
        rows.len()
    }

    fn query(&self, query: u8) -> u64 {
        let scan = || self.rows.iter().count() as u64;
        let look_up = |count| (0..count).filter(|_| self.rows.contains_key("")).count() as u64;
        match query {
            SCAN => scan(),
            SCAN_AND_CATCH => catch_unwind(AssertUnwindSafe(scan)).unwrap_or(0),
            LOOK_UP_TO_THE_LIMIT => look_up(100_000),
            LOOK_UP_PAST_THE_LIMIT => look_up(100_001),
            _ => self.rows.len(),
        }
    }
}

impl Machine for Pantry {
    type Command = Command;
    type Outcome = u64;
    type Query = u8;
    type Answer = u64;
    type Output = ();

    fn apply(&mut self, command: Command, _: &mut Context<'_, Self>) -> u64 {
        if let Fill(from, to, byte, len) = command {
            (self.rows).extend((from..to).map(|key| (name(key), filled(byte, len))));
        }
        self.rows.len() as u64
    }

    fn query(&self, _: u8) -> u64 {
        self.rows.len() as u64
    }
}

/// Returns members with 100 rows of 20 bytes, most of which are in files.
pub(crate) fn launched(members: usize) -> Group {
    let mut group = Group::with_files::<Cellar>(members);
    assert_eq!(group.execute(&Fill(0, 100, b'a', 20)), Ok(100));
    group.settle();
    group
}

#[test]
fn a_key_or_a_value_past_its_limit_is_refused_and_changes_nothing() {
    let mut group = Group::of::<Cellar>(1);
    // A string key has three further bytes, and so has the length of such a value.
    for (command, refused, rows) in [
        (Try(1_022, 1), 1_025, 0),
        (Try(1, MIB - 2), MIB + 1, 0),
        (Try(1_021, 1), 0, 1),
        (Try(1, MIB - 3), 0, 2),
    ] {
        assert_eq!(group.execute(&command), Ok(refused.into()));
        assert_eq!(
            [LEN, SCAN].map(|query| group.query(0, query)),
            [Ok(rows), Ok(rows)]
        );
    }
}

#[test]
fn a_query_that_reads_too_much_is_refused_even_if_it_catches_that() {
    let mut group = Group::of::<Cellar>(1);
    group.execute(&Fill(0, 63, 0, MIB - 3)).unwrap();
    assert_eq!(group.query(0, SCAN), Ok(63));
    assert_eq!(group.query(0, LOOK_UP_TO_THE_LIMIT), Ok(0));
    group.execute(&Fill(63, 65, 0, MIB - 3)).unwrap();
    for query in [SCAN, SCAN_AND_CATCH, LOOK_UP_PAST_THE_LIMIT] {
        let refusal = group.query(0, query);
        assert!(matches!(refusal, Err(Error::Invalid(_))), "{refusal:?}");
    }
    assert_eq!(
        (group.execute(&Count), group.query(0, LEN)),
        (Ok(65), Ok(65))
    );
}

#[test]
fn a_build_whose_tables_are_invalid_is_refused() {
    for (build, expected) in [
        (Build::of::<Cellar<UNLISTED>>(), "does not list"),
        (Build::of::<Cellar<LISTED_TWICE>>(), "is listed twice"),
        (Build::of::<Cellar<NAMELESS>>(), "needs a name"),
        (Build::of::<Cellar<OVERSTOCKED>>(), "does not fit the table"),
    ] {
        let is_explained = matches!(&build, Err(Error::Invalid(why)) if why.contains(expected));
        assert!(is_explained, "{expected}: {build:?}");
    }
}

#[test]
fn a_build_with_other_tables_than_its_version_stops() {
    for (old, new) in [
        (build::<Pantry>(), build::<Cellar>()),
        (build::<Cellar>(), build::<Pantry>()),
        (build::<Cellar>(), build::<Cellar<RENAMED, 2>>()),
    ] {
        let mut group = Group::unfounded(&[old]);
        group.settle();
        assert_eq!(group.execute(&Fill(0, 3, 1, 1)), Ok(3));
        for snapshot in [Some(&group.save(0)[..]), None] {
            group.start(1, new.clone(), snapshot, None);
            group.settle();
            let stopped = group.stopped(1);
            let is_unreadable = matches!(
                stopped,
                Some(Stopped::Unreadable {
                    what: "the list of tables",
                    ..
                })
            );
            assert!(is_unreadable, "{stopped:?}");
        }
    }
}

#[test]
fn the_rows_of_a_default_state_are_there_once() {
    let mut group = Group::with_files::<Cellar<STOCKED>>(2);
    assert_eq!(group.execute(&Peek(0)), Ok(5));
    assert_eq!(group.execute(&Remove(0, 1)), Ok(0));
    group.restart_from::<Cellar<STOCKED>>(0, &group.save(0));
    group.restart::<Cellar<STOCKED>>(1);
    assert_eq!(
        [0, 1].map(|member| group.query(member, SCAN)),
        [Ok(0), Ok(0)]
    );
}

#[test]
fn an_activation_is_refused_while_a_map_has_a_row_too_large_for_its_table() {
    let mut group = Group::with_files::<Pantry>(1);
    group.execute(&Fill(0, 9, 1, 50)).unwrap();
    group.restart::<Cellar<PLAIN, 2>>(0);
    let Some(Reply::Roll(roll)) = group.append(Entry::RollCall) else {
        panic!("the member does not run");
    };
    group.settle();
    let prepared = group.replica(0).activation(2, roll, vec![id(0)]);
    // The row arrives after the activation has been prepared.
    group.execute(&Fill(5, 6, 1, 2 * MIB)).unwrap();
    let Some(Reply::NotActivated(refusal)) = group.append(prepared.unwrap().unwrap()) else {
        panic!("the activation has not been refused");
    };
    let expected = format!("the row {:?} does not fit the table \"rows\"", name(5));
    assert!(refusal.to_string().contains(&expected), "{refusal}");
    assert_eq!(group.activate(2), Err(refusal));
    assert_eq!((group.active().version(), group.query(0, SCAN)), (1, Ok(9)));
    assert_eq!(group.execute(&Remove(5, 6)), Ok(8));
    assert_eq!((group.activate(2), group.query(0, SCAN)), (Ok(()), Ok(8)));
    assert!(!group.replica(0).files().is_empty());
}

#[test]
pub(crate) fn a_member_with_other_rows_stops() {
    let mut group = Group::with_files::<Cellar>(3);
    group.restart::<Cellar<FAULTY>>(2);
    group.execute(&Fill(0, 1, 1, 1)).unwrap();
    group.settle();
    assert!(matches!(group.stopped(2), Some(Stopped::Diverged { .. })));
}

#[test]
pub(crate) fn removed_rows_stay_away_and_new_ones_appear_among_them() {
    let mut group = launched(1);
    for (command, outcome) in [
        (Remove(0, 40), 60),
        (Fill(100, 120, 1, 20), 80),
        (Count, 80),
        (Fill(20, 21, 1, 1), 81),
        (Count, 81),
        (RemoveTwice(50), 2),
    ] {
        assert_eq!(group.execute(&command), Ok(outcome));
    }
}

#[test]
fn a_damaged_file_is_repaired_from_another_member() {
    let mut group = launched(2);
    group.folders[0].damage_all();
    *group.folders[0].peer.lock() = Some(group.folders[1].clone());
    assert_eq!(group.execute(&Peek(0)), Ok(20));
    assert_eq!(
        (group.query(0, SCAN), group.status(0).loss),
        (Ok(100), None)
    );
}

#[test]
pub(crate) fn a_failed_read_has_no_result_even_if_the_program_catches_it() {
    let mut group = launched(2);
    group.folders.iter().for_each(|folder| folder.damage_all());
    let answer = group.query(1, SCAN_AND_CATCH);
    assert!(matches!(answer, Err(Error::Unavailable(_))), "{answer:?}");
    let peek = group.batch(client(1, 1, 0), None, &Peek(0));
    assert_eq!(group.append(peek), None);
    for member in 0..2 {
        let status = group.status(member);
        assert!(status.loss.is_some() && status.pause.is_none() && !group.serves(member));
        assert!(group.replica(member).save(&mut Vec::new()).is_err());
        assert!(group.stopped(member).is_none() && !group.do_duties(member));
    }
}

#[test]
pub(crate) fn a_lost_state_is_replaced_once_its_files_can_be_fetched_and_is_then_stored() {
    let mut group = launched(2);
    group.folders[1].damage_all();
    assert_eq!(group.execute(&Count), Ok(100));
    let (snapshot, compactions) = (group.save(0), group.status(1).compactions);
    group.replica(1).restore(&snapshot);
    assert!(group.status(1).loss.is_some() && group.stopped(1).is_none());
    *group.folders[1].peer.lock() = Some(group.folders[0].clone());
    group.replica(1).restore(&snapshot);
    assert_eq!(group.query(1, SCAN), Ok(100));
    assert!(group.status(1).compactions > compactions);
}

#[test]
pub(crate) fn a_member_lets_go_of_a_damaged_file_that_only_its_earlier_states_need() {
    let mut group = launched(1);
    group.restart_from::<Cellar>(0, &group.save(0));
    let old = group.replica(0).files()[0];
    group.execute(&Fill(0, 100, b'b', 20)).unwrap();
    group.execute(&Fill(0, 100, b'c', 20)).unwrap();
    assert!(group.folders[0].in_use().contains(&old));
    group.replica(0).note_unreadable(old, String::new());
    assert!(group.stopped(0).is_none() && group.serves(0) && group.status(0).compactions > 0);
    assert!(!group.folders[0].in_use().contains(&old));
    let needed = group.replica(0).files()[0];
    group.replica(0).note_unreadable(needed, String::new());
    assert!(!group.serves(0));
}

#[test]
pub(crate) fn a_purge_leaves_no_replaced_or_removed_row() {
    let has = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).any(|found| found == part);
    // The secrets are in the open generation, in one file, or in merged layers.
    for others in [0, 10, 70, 700] {
        let mut group = Group::with_files::<Cellar>(1);
        group.execute(&Fill(0, 2, b's', 20)).unwrap();
        group.execute(&Fill(2, 2 + others, b'a', 20)).unwrap();
        group.restart_from::<Cellar>(0, &group.save(0));
        group.execute(&Fill(0, 1, b'b', 20)).unwrap();
        group.execute(&Remove(1, 2)).unwrap();
        let has_secrets = |group: &Group| {
            let (folder, snapshot) = (&group.folders[0], group.save(0));
            let files = folder.in_use().into_iter();
            let files = files.flat_map(|id| folder.files.lock()[&id].page.bytes().to_vec());
            let all: Vec<_> = files.chain(snapshot).collect();
            has(&all, &[b's'; 20]) || has(&all, name(1).as_bytes())
        };
        assert!(has_secrets(&group));
        group.append(Entry::Purge);
        assert!(
            !group.status(0).is_purging && !has_secrets(&group),
            "{others}"
        );
        assert_eq!(group.query(0, SCAN), Ok(u64::from(others) + 1));
    }
}

/// Flips, replaces, removes or repeats a few bytes.
pub(crate) fn mutate(bytes: &[u8], random: &mut Prng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=random.below(3) {
        if bytes.is_empty() {
            break;
        }
        let at = random.below(bytes.len());
        match random.below(16) {
            0 => bytes.truncate(at),
            1 => drop(bytes.remove(at)),
            2 => bytes.insert(at, random.next() as u8),
            // This makes a varint huge, and the next makes one overlong.
            3 => drop(bytes.splice(at..=at, [0xff; 9].into_iter().chain([1]))),
            4 => drop(bytes.splice(at..=at, [bytes[at] | 0x80, 0])),
            5..9 => bytes[at] = random.below(12) as u8,
            _ => bytes[at] ^= 1 << random.below(8),
        }
    }
    bytes
}

#[test]
fn a_mutated_snapshot_or_page_causes_no_panic() {
    let mut group = launched(1);
    group.execute_as(Some(1), &Remove(0, 30)).unwrap();
    let (snapshot, folder, build) = (group.save(0), &group.folders[0], build::<Cellar>());
    let file = folder.in_use()[0];
    let page = folder.files.lock()[&file].page.clone();
    let (mut restored, mut parsed) = (0, 0);
    for seed in 0..3_000 {
        let mut random = Prng::new(seed);
        let mut replica = Replica::new(build.clone(), id(0), 1, "").with_store(folder.clone());
        replica.restore(&mutate(&snapshot, &mut random));
        let is_running = replica.stopped().is_none() && replica.loss().is_none();
        let is_saved = replica.save(&mut Vec::new()).is_ok();
        assert!(is_running || !is_saved, "seed {seed}");
        restored += u32::from(is_saved);
        if let Some(page) = RowPage::parse(mutate(page.bytes(), &mut random)) {
            assert!(page.records().is_sorted_by(|one, next| one.0 < next.0));
            parsed += 1;
        }
    }
    assert!(
        [restored, parsed]
            .iter()
            .all(|count| (100..2_900).contains(count))
    );
}
