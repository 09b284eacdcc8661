//! Tests the encodings of keys, and what a table's merges and scans cost.

use {
    super::{
        File, Key, RowPage, Rows, Shelf, Store, Window,
        key::{END, decode, encode},
    },
    crate::Job,
    core::{
        fmt::Debug,
        sync::atomic::{AtomicUsize, Ordering},
    },
    mosaik_primitives::prng::Prng,
    parking_lot::Mutex,
    std::{io, sync::Arc},
};

fn check_keys<K: Key + Ord + Debug>(keys: impl IntoIterator<Item = K>) {
    let keys: Vec<_> = keys.into_iter().map(|key| (encode(&key), key)).collect();
    for (bytes, key) in &keys {
        assert_eq!(decode::<K>(bytes).as_ref(), Some(key));
        assert!(**bytes < *END && decode::<K>(&bytes[..bytes.len() - 1]).is_none());
        for (other_bytes, other) in &keys {
            assert_eq!(bytes.cmp(other_bytes), key.cmp(other), "{key:?}, {other:?}");
            assert_eq!(bytes.starts_with(other_bytes), key == other);
        }
    }
}

/// Returns the numbers around each power of 256, with both signs.
fn integers<T: TryFrom<i128>>() -> impl Iterator<Item = T> {
    let powers = (0..16).map(|bytes| 1i128 << (8 * bytes));
    let near = powers.flat_map(|power| [power - 1, power, power + 1]);
    let all = near.flat_map(|number| [number, -number]);
    (all.chain([i128::MIN, i128::MAX])).filter_map(|number| number.try_into().ok())
}

fn strings() -> impl Iterator<Item = Vec<u8>> + Clone {
    let digit = |number: usize, place: usize| [0, 1, 0xfe, 0xff][number >> (2 * place) & 3];
    let of_len = move |len: usize| (0..1usize << (2 * len)).map(move |number| (number, len));
    let all = (0..4).flat_map(of_len);
    all.map(move |(number, len)| (0..len).map(|place| digit(number, place)).collect())
}

#[test]
fn keys_sort_as_their_values_and_decode_to_them() {
    check_keys(integers::<u8>());
    check_keys(integers::<i8>().chain([i8::MIN]));
    check_keys(integers::<u64>());
    check_keys(integers::<i64>().chain([i64::MIN]));
    check_keys(integers::<u128>().chain([u128::MAX]));
    check_keys(integers::<i128>());
    check_keys([false, true]);
    check_keys(strings());
    check_keys(strings().filter_map(|bytes| <[u8; 2]>::try_from(bytes).ok()));
    check_keys(["", "\0", "a", "a\0", "ab", "é"].map(str::to_owned));
    let short = strings().take(21);
    check_keys(
        short
            .clone()
            .flat_map(|text| integers::<i16>().map(move |n| (text.clone(), n))),
    );
    check_keys(
        short
            .clone()
            .flat_map(|one| short.clone().map(move |other| (one.clone(), other))),
    );
}

#[test]
fn an_integers_encoding_does_not_depend_on_its_type() {
    fn check<T: Key + TryFrom<i128> + PartialEq + Debug>() {
        for number in integers::<i128>() {
            let (bytes, narrow) = (encode(&number), T::try_from(number).ok());
            assert_eq!(decode::<T>(&bytes), narrow);
            assert!(narrow.is_none_or(|narrow| encode(&narrow) == bytes));
        }
    }
    let unsigned = [
        check::<u8>,
        check::<u16>,
        check::<u32>,
        check::<u64>,
        check::<u128>,
    ];
    let others = [
        check::<i8>,
        check::<i16>,
        check::<i32>,
        check::<i64>,
        check::<usize>,
    ];
    unsigned.into_iter().chain(others).for_each(|check| check());
}

#[test]
fn keys_and_pieces_keep_their_formats() {
    for (found, pinned) in [
        (encode(&0u8), &[0x80][..]),
        (encode(&256u64), &[0x82, 1, 0]),
        (encode(&-1i8), &[0x7f]),
        (encode(&-257i32), &[0x7d, 0xfe, 0xff]),
        (encode(&true), &[0x81, 1]),
        (encode("a\0"), &[1, b'a', 0, 0xff, 0, 0]),
        (encode(&(7u8, [9u8])), &[0x81, 7, 1, 9, 0, 0]),
    ] {
        assert_eq!(found, pinned);
    }
    let mut page = RowPage::default();
    page.push(&[1], Some(&[7, 8]));
    page.push(&[2], None);
    assert_eq!(page.bytes(), [1, 3, 1, 7, 8, 1, 0, 2]);
    assert_eq!(page.id(), 0x6d7e_8a7f_204a_14b4_07d6_203d_ca85_2a77);
}

/// Counts what is written and read, and leaves its jobs to the test.
#[derive(Default)]
struct Meter {
    written_bytes: AtomicUsize,
    read_records: Arc<AtomicUsize>,
    jobs: Mutex<Vec<Job>>,
}

struct Metered(RowPage, Arc<AtomicUsize>);

impl File for Metered {
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>> {
        File::get(&self.0, key, row)
    }

    fn read(&self, window: Window<'_>, out: &mut RowPage) -> io::Result<()> {
        self.0.read(window, out)?;
        self.1.fetch_add(out.records().count(), Ordering::Relaxed);
        Ok(())
    }
}

impl Store for Meter {
    fn generation_bytes(&self, _: u32) -> usize {
        512
    }

    fn write(&self, _: u128, page: &RowPage) -> io::Result<Option<Arc<dyn File>>> {
        (self.written_bytes).fetch_add(page.bytes().len(), Ordering::Relaxed);
        let file = Metered(page.clone(), Arc::clone(&self.read_records));
        Ok(Some(Arc::new(file)))
    }

    fn open(&self, _: u128) -> Option<Arc<dyn File>> {
        None
    }

    fn fetch(&self, _: u128) -> Option<RowPage> {
        None
    }

    fn spawn(&self, _: u32, job: Job) {
        self.jobs.lock().push(job);
    }
}

struct Bench {
    meter: Arc<Meter>,
    rows: Rows,
}

impl Bench {
    fn new() -> Self {
        let meter = Arc::new(Meter::default());
        let rows = Rows::new(Shelf::new(meter.clone(), 1));
        Self { meter, rows }
    }

    /// Gives the key a row that starts with the key's number, or none.
    fn put(&mut self, number: u64, has_row: bool) {
        let (key, row) = (encode(&number), [number.to_le_bytes(); 2].concat());
        let old_bytes = self.rows.get(&key, &mut Vec::new()).map(<[u8]>::len);
        self.rows.put(&key, old_bytes, has_row.then_some(&row));
    }

    fn finish_jobs(&mut self) {
        while self.rows.is_merging() {
            let jobs = core::mem::take(&mut *self.meter.jobs.lock());
            for job in jobs {
                job();
            }
            self.rows.tend();
        }
    }
}

/// Returns the key of a write, and whether that has a row.
type Pattern = fn(u64, &mut Prng) -> (u64, bool);

const ASCENDING: Pattern = |nth, _| (nth, true);
const PATTERNS: [(&str, Pattern); 5] = [
    ("ascending", ASCENDING),
    ("nearly ascending", |nth, random| {
        (8 * nth + random.next() % 64, true)
    }),
    ("random", |_, random| (random.next(), true)),
    ("replacing", |_, random| {
        (random.next() % 500, random.below(4) > 0)
    }),
    ("bursts", |nth, random| {
        (nth / 300 * 1_000 + random.next() % 1_400, true)
    }),
];

#[test]
fn the_same_writes_give_the_same_files_whenever_their_merges_run() {
    for (name, pattern) in PATTERNS {
        let files = [1, 30, 400, 10_000].map(|interval| {
            let (mut bench, mut random) = (Bench::new(), Prng::new(1));
            for nth in 0..4_000 {
                let (key, has_row) = pattern(nth, &mut random);
                bench.put(key, has_row);
                if nth % interval == 0 {
                    bench.finish_jobs();
                }
            }
            bench.finish_jobs();
            let mut files: Vec<_> = bench.rows.files().collect();
            files.sort_unstable();
            files
        });
        assert!(!files[0].is_empty(), "{name}");
        assert_eq!(
            files.each_ref().map(|other| *other == files[0]),
            [true; 4],
            "{name}"
        );
    }
}

#[test]
fn ascending_keys_are_written_once() {
    for (name, pattern) in &PATTERNS[..2] {
        let (mut bench, mut random) = (Bench::new(), Prng::new(1));
        for nth in 0..5_000 {
            bench.put(pattern(nth, &mut random).0, true);
            bench.finish_jobs();
        }
        let written = bench.meter.written_bytes.load(Ordering::Relaxed) as u64;
        assert!(
            written.abs_diff(bench.rows.bytes()) < written / 50,
            "{name}: {written}"
        );
    }
}

#[test]
fn a_table_has_few_layers_even_if_no_job_runs() {
    for (name, pattern) in PATTERNS {
        for (runs_jobs, max_layers) in [(true, 3 * 7), (false, 64)] {
            let (mut bench, mut random) = (Bench::new(), Prng::new(1));
            for nth in 0..4_000 {
                let (key, has_row) = pattern(nth, &mut random);
                bench.put(key, has_row);
                if runs_jobs {
                    bench.finish_jobs();
                }
                let is_bounded = bench.rows.layers.len() <= max_layers;
                assert!(
                    is_bounded && !bench.rows.is_backlogged(),
                    "{name}, at {nth}"
                );
            }
        }
    }
}

#[test]
fn taking_the_first_row_again_and_again_does_not_read_the_removed_ones() {
    let reads = [500, 2_000].map(|count| {
        let mut bench = Bench::new();
        (0..4 * count).for_each(|key| bench.put(key, true));
        bench.finish_jobs();
        for key in 0..count {
            assert_eq!(bench.rows.row_after(&[]).unwrap()[..8], key.to_le_bytes());
            bench.put(key, false);
            bench.finish_jobs();
        }
        bench.meter.read_records.load(Ordering::Relaxed) as u64 / count
    });
    assert!(
        reads[1] < 2 * reads[0] && reads[1] < 300,
        "{reads:?} records for each row"
    );
}

/// Fails every other lookup, after overwriting the caller's buffer.
struct Unreliable(RowPage, AtomicUsize);

impl File for Unreliable {
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>> {
        if self.1.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
            row.fill(0xee);
            return Err(io::Error::other("a transient error"));
        }
        File::get(&self.0, key, row)
    }

    fn read(&self, window: Window<'_>, out: &mut RowPage) -> io::Result<()> {
        self.0.read(window, out)
    }
}

/// Lets every repair succeed.
struct Repairing;

impl Store for Repairing {
    fn write(&self, _: u128, _: &RowPage) -> io::Result<Option<Arc<dyn File>>> {
        Ok(None)
    }

    fn open(&self, _: u128) -> Option<Arc<dyn File>> {
        None
    }

    fn fetch(&self, _: u128) -> Option<RowPage> {
        Some(RowPage::default())
    }

    fn spawn(&self, _: u32, job: Job) {
        job();
    }
}

#[test]
fn a_failed_read_of_one_piece_does_not_change_the_row_from_another() {
    use super::{
        layer::{Body, Layer, lanes},
        piece::{Piece, Place},
    };

    let shelf = Shelf::new(Arc::new(Repairing), 1);
    for generations in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        // Each piece has a key of its own, and one that all share.
        let pieces = (1..).zip(generations).map(|(key, generation)| {
            let mut page = RowPage::default();
            page.push(&[key], Some(&[key]));
            page.push(&[9], Some(&[generation]));
            let piece = Piece::new(page.clone(), generation.into(), true, &shelf);
            Piece {
                place: Place::File(0, Arc::new(Unreliable(page, AtomicUsize::new(0)))),
                ..piece.unwrap().unwrap()
            }
        });
        let layer = Layer {
            generations: 0..3,
            body: Body::Written(lanes(pieces.collect())),
        };
        for (key, expected) in [(1, 1), (2, 2), (3, 3), (9, 2)] {
            let mut row = Vec::new();
            assert_eq!(layer.get(&[key], &mut row, &shelf).unwrap(), Some(true));
            assert_eq!(row, [expected], "{generations:?}");
        }
    }
}
