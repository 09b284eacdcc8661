//! Runs every operation on a `Table` and on a `BTreeMap`, through the simulation's faults.

use {
    crate::seeded::seeds,
    core::{fmt::Debug, ops::Bound, panic::AssertUnwindSafe, time::Duration},
    mosaik_machines::{
        Context, Key, Machine, Table, Tables,
        simulation::{Failure, Random, Report, Simulation},
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, panic::catch_unwind, time::Instant},
};

/// The number of random keys. Ascending ones follow them.
const KEYS: u16 = 96;

/// A key that is made from a number.
trait Sample: Key + Ord + Clone + Debug {
    fn of(number: u16) -> Self;
}

impl Sample for u64 {
    fn of(number: u16) -> Self {
        Self::from(number).pow(3)
    }
}

impl Sample for i128 {
    fn of(number: u16) -> Self {
        (Self::from(number) - 48).pow(7)
    }
}

/// Has zeros, and keys that are prefixes of others.
impl Sample for String {
    fn of(number: u16) -> Self {
        format!("{number:b}")[1..].replace('0', "\0")
    }
}

impl Sample for (Vec<u8>, i16) {
    fn of(number: u16) -> Self {
        let first = [&[][..], &[0], &[0, 0xff], &[0xff]][usize::from(number % 4)];
        (first.to_vec(), number.cast_signed() / 4 - 9)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Row {
    count: u64,
    text: String,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum End {
    Included(u16),
    Excluded(u16),
    Unbounded,
}

impl End {
    fn bound<K: Sample>(self) -> Bound<K> {
        match self {
            Self::Included(key) => Bound::Included(K::of(key)),
            Self::Excluded(key) => Bound::Excluded(K::of(key)),
            Self::Unbounded => Bound::Unbounded,
        }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Read {
    Get(u16),
    /// Each bit says from which end the next row is taken.
    Range(End, End, u32),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Step {
    Read(Read),
    /// These have the length of the row's text.
    Insert(u16, u8),
    InsertNew(u16, u8),
    /// Adds this many ascending keys.
    Append(u8),
    /// Reads a key, and then writes it twice.
    Rewrite(u16),
    /// Removes every third row that it meets.
    Update(u16),
    Remove(u16),
    TakeFirst(u8),
    TakeLast(u8),
    Clear,
    /// Puts a new table with every other row in this one's place.
    Replace,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(bound = "")]
struct Twin<K: Sample> {
    table: Table<K, Row>,
    map: BTreeMap<K, Row>,
    appended: u16,
}

type Compared = Result<(), String>;

fn same<T: PartialEq + Debug>(of_table: &T, of_map: &T) -> Compared {
    (of_table == of_map).ok_or_else(|| format!("the table has {of_table:?}, not {of_map:?}"))
}

/// Runs steps on a [`Twin`] with any key.
trait Pair {
    fn read(&self, read: Read) -> Compared;
    fn step(&mut self, step: Step) -> Compared;
    fn compare(&self) -> Compared;
}

impl<K: Sample> Twin<K> {
    fn insert(&mut self, key: u16, len: u8, is_new: bool) {
        let (count, text) = (key.into(), "x".repeat(len.into()));
        let (key, row) = (K::of(key), Row { count, text });
        if self.map.insert(key.clone(), row.clone()).is_none() && is_new {
            self.table.insert_new(&key, &row).unwrap();
        } else {
            self.table.insert(&key, &row).unwrap();
        }
    }

    fn take(&mut self, is_last: bool) -> Compared {
        let (found, expected) = if is_last {
            (self.table.iter().next_back(), self.map.pop_last())
        } else {
            (self.table.iter().next(), self.map.pop_first())
        };
        same(&found, &expected)?;
        found.map_or(Ok(()), |(key, _)| same(&self.table.remove(&key), &true))
    }
}

impl<K: Sample> Pair for Twin<K> {
    fn read(&self, read: Read) -> Compared {
        match read {
            Read::Get(key) => {
                let key = K::of(key);
                same(&self.table.get(&key).as_ref(), &self.map.get(&key))?;
                same(&self.table.contains_key(&key), &self.map.contains_key(&key))
            }
            Read::Range(start, end, sides) => {
                use core::ops::RangeBounds;
                // A map panics at bounds in the wrong order, and a table finds nothing.
                let range = (start.bound::<K>(), end.bound::<K>());
                let rows = self.map.iter().filter(|(key, _)| range.contains(*key));
                let mut rows = rows.map(|(key, row)| (key.clone(), row.clone()));
                let mut found = self.table.range::<K>(range.clone());
                (0..16).try_for_each(|turn| match sides >> turn & 1 {
                    0 => same(&found.next(), &rows.next()),
                    _ => same(&found.next_back(), &rows.next_back()),
                })
            }
        }
    }

    fn step(&mut self, step: Step) -> Compared {
        match step {
            Step::Read(read) => self.read(read)?,
            Step::Insert(key, len) => self.insert(key, len, false),
            Step::InsertNew(key, len) => self.insert(key, len, true),
            Step::Append(count) => {
                for _ in 0..count {
                    self.appended += 1;
                    self.insert(KEYS + self.appended, 2, true);
                }
            }
            Step::Rewrite(key) => {
                self.read(Read::Get(key))?;
                (1..3).for_each(|len| self.insert(key, len, false));
            }
            Step::Update(key) => {
                let change = |row: &mut Option<Row>| {
                    let old = row.clone();
                    row.get_or_insert_default().count += 1;
                    row.take_if(|row| row.count % 3 == 0);
                    old
                };
                let key = K::of(key);
                let mut row = self.map.remove(&key);
                same(&self.table.update(&key, change), &Ok(change(&mut row)))?;
                self.map.extend(row.map(|row| (key, row)));
            }
            Step::Remove(key) => {
                let key = K::of(key);
                same(&self.table.remove(&key), &self.map.remove(&key).is_some())?;
            }
            Step::TakeFirst(count) => (0..count).try_for_each(|_| self.take(false))?,
            Step::TakeLast(count) => (0..count).try_for_each(|_| self.take(true))?,
            Step::Clear => {
                self.table.clear();
                self.map.clear();
            }
            Step::Replace => {
                let old = core::mem::take(&mut self.table);
                for (key, row) in old.iter().step_by(2) {
                    self.table.insert(&key, &row).unwrap();
                }
                let old = core::mem::take(&mut self.map);
                self.map.extend(old.into_iter().step_by(2));
            }
        }
        same(&self.table.len(), &(self.map.len() as u64))
    }

    fn compare(&self) -> Compared {
        same(&self.table.len(), &(self.map.len() as u64))?;
        same(
            &Vec::from_iter(&self.table),
            &Vec::from_iter(self.map.clone()),
        )
    }
}

/// What the program does about a table's unwinding.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Caution {
    None,
    Swallows,
    Panics,
}

impl Caution {
    fn run(self, code: impl FnOnce() -> Compared) -> Compared {
        match self {
            Self::None => code(),
            Self::Swallows => catch_unwind(AssertUnwindSafe(code))
                .unwrap_or_else(|_| Err("the program has caught an unwinding".to_owned())),
            Self::Panics => catch_unwind(AssertUnwindSafe(code)).expect("the read works"),
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Run(u8, Caution, Vec<Step>),
    /// Runs the steps, and then panics.
    Fail(u8, Vec<Step>),
    Swap,
    Copy,
    /// Has the timer's name, and its delay in milliseconds.
    Later(u8, u16, Box<Self>),
    Cancel(u8),
    Send(u8, Box<Self>),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Twins<const FREEZES: bool> {
    left: Twin<u64>,
    right: Twin<u64>,
    signed: Twin<i128>,
    texts: Twin<String>,
    tuples: Twin<(Vec<u8>, i16)>,
    difference: Option<String>,
}

macro_rules! pairs {
    ($twins:ident, $($borrow:tt)*) => {[
        $($borrow)* $twins.left as $($borrow)* dyn Pair,
        $($borrow)* $twins.right,
        $($borrow)* $twins.signed,
        $($borrow)* $twins.texts,
        $($borrow)* $twins.tuples,
    ]};
}

impl<const FREEZES: bool> Twins<FREEZES> {
    fn run(&mut self, pair: u8, caution: Caution, steps: &[Step]) {
        for step in steps {
            if let Err(why) = caution.run(|| pairs!(self, &mut)[usize::from(pair)].step(*step)) {
                (self.difference).get_or_insert(format!("at {step:?} in pair {pair}, {why}"));
            }
        }
    }

    fn compare(&self) -> Compared {
        self.difference.clone().map_or(Ok(()), Err)?;
        pairs!(self, &).into_iter().try_for_each(Pair::compare)
    }
}

impl<const FREEZES: bool> Machine for Twins<FREEZES> {
    type Command = Command;
    type Outcome = Option<String>;
    type Query = (u8, Caution, Read);
    type Answer = Compared;
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("left", &mut self.left.table);
        all.add("right", &mut self.right.table);
        all.add("signed", &mut self.signed.table);
        all.add("texts", &mut self.texts.table);
        all.add("tuples", &mut self.tuples.table);
    }

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> Option<String> {
        match command {
            Command::Run(pair, caution, steps) => self.run(pair, caution, &steps),
            Command::Fail(pair, steps) => {
                self.run(pair, Caution::None, &steps);
                panic!("as ordered");
            }
            Command::Swap => core::mem::swap(&mut self.left, &mut self.right),
            Command::Copy => self.right = self.left.clone(),
            Command::Later(name, delay_ms, command) => {
                let delay = Duration::from_millis(delay_ms.into());
                cx.at(cx.time() + delay, [name], &command);
            }
            Command::Cancel(name) => cx.cancel([name]),
            Command::Send(key, command) => cx.send(&key.to_string(), &command).unwrap(),
        }
        self.difference.clone()
    }

    fn query(&self, (pair, caution, read): Self::Query) -> Compared {
        caution.run(|| pairs!(self, &)[usize::from(pair)].read(read))
    }

    fn freeze(&self) -> Option<Self> {
        FREEZES.then(|| self.clone())
    }
}

fn key(random: &mut Random) -> u16 {
    let keys = *random.pick(&[8, KEYS, KEYS, 2 * KEYS]);
    random.below(keys.into()) as u16
}

fn read(random: &mut Random) -> Read {
    let [start, end] = [key(random), key(random)]
        .map(|key| *random.pick(&[End::Included(key), End::Excluded(key), End::Unbounded]));
    match random.below(6) {
        0 => Read::Range(start, end, 0),
        1 => Read::Range(start, end, u32::MAX),
        2 => Read::Range(start, end, random.bits() as u32),
        _ => Read::Get(key(random)),
    }
}

fn step(random: &mut Random) -> Step {
    let (key, count) = (key(random), random.below(12) as u8);
    match random.below(300) {
        0 => Step::Clear,
        1 => Step::Replace,
        2..14 => Step::TakeFirst(count),
        14..22 => Step::TakeLast(count),
        22..36 => Step::Append(count),
        36..80 => Step::Remove(key),
        80..110 => Step::Update(key),
        110..125 => Step::Rewrite(key),
        125..130 => Step::Insert(key, 200),
        130..190 => Step::Insert(key, count),
        190..230 => Step::InsertNew(key, count),
        _ => Step::Read(read(random)),
    }
}

fn target(random: &mut Random) -> (u8, Caution) {
    let caution = *random.pick(&[Caution::None, Caution::Swallows, Caution::Panics]);
    (*random.pick(&[0, 0, 0, 1, 2, 3, 4]), caution)
}

fn command(random: &mut Random) -> Command {
    let ((pair, caution), name) = (target(random), random.below(24) as u8);
    let steps: Vec<_> = (0..=random.below(5)).map(|_| step(random)).collect();
    let run = Box::new(Command::Run(pair, caution, steps.clone()));
    match random.below(300) {
        0 | 1 => Command::Fail(pair, steps),
        2 => Command::Swap,
        3 => Command::Copy,
        4..44 => Command::Later(name, random.below(6_000) as u16, run),
        44..54 => Command::Cancel(name),
        54..64 => Command::Send(name, run),
        _ => *run,
    }
}

fn simulation<const FREEZES: bool>(shards: u32) -> Simulation<Twins<FREEZES>> {
    let query = |random: &mut Random| {
        let (pair, caution) = target(random);
        (pair, caution, read(random))
    };
    Simulation::new()
        .commands(command)
        .queries(None, query, |_, answer: &Compared| answer.clone())
        .invariant(Twins::compare)
        .with_shards(shards)
        .with_panics()
}

/// The seed also decides whether the machine offers copies, and whether it has two shards. Seeds
/// from 4,000 on have shorter runs, so that many thousands take only minutes.
pub(crate) fn run(seed: u64) -> Result<Report, Failure> {
    let shards = 1 + u32::from(seed % 7 == 6);
    let duration = core::time::Duration::from_secs(if seed < 4_000 { 20 } else { 5 });
    match seed % 2 {
        0 => simulation::<false>(shards)
            .with_duration(duration)
            .run(seed),
        _ => simulation::<true>(shards).with_duration(duration).run(seed),
    }
}

#[test]
pub(crate) fn tables_agree_with_maps_through_every_fault() {
    let (began, mut sums) = (Instant::now(), BTreeMap::<_, u64>::new());
    for seed in seeds() {
        let report = run(seed).unwrap();
        for (case, count) in [
            ("commands", report.commands),
            ("commands of shards", report.shard_commands),
            ("queries", report.queries),
            ("timers", report.timers),
            ("skips", report.skips),
            ("files", report.files),
            ("merges", report.merges),
            ("refused files", report.refused_files),
            ("repairs", report.repairs),
            ("lost states", report.lost_states),
        ] {
            *sums.entry(case).or_default() += count;
        }
    }
    println!("{:?}: {sums:#?}", began.elapsed());
    assert!(sums.values().all(|sum| *sum > 0), "{sums:?}");
}

#[test]
fn a_seed_with_tables_repeats_its_run() {
    assert_eq!(run(1).unwrap(), run(1).unwrap());
}
