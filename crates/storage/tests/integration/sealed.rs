//! `Sealed` against a host that owns the disk.

use {
    bytes::Bytes,
    mosaik_primitives::{Digest, prng::Prng},
    mosaik_protocol::consensus::{HardState, Lineage, LogIndex},
    mosaik_storage::{
        Cipher, CipherError, Completion, Entry, GroupId, GroupState, Incarnation, LogStore,
        MemoryStore, Position, Sealed, SnapshotMeta, StoreError, SubmitError, Token, WriteBatch,
    },
    std::{
        ops::RangeInclusive,
        sync::{
            Arc, Mutex,
            atomic::{AtomicU64, Ordering},
        },
        task::Waker,
    },
};

const GROUP: GroupId = Digest::from_bytes([7; 32]);

/// Authenticates without encrypting, which is all that these tests depend on.
#[derive(Default)]
struct Tags(AtomicU64);

impl Cipher for Tags {
    fn seal(&self, context: &[u8], plaintext: &[u8]) -> Result<Bytes, CipherError> {
        let tag = Digest::from_parts(&[context, plaintext]);
        Ok([tag.as_bytes(), plaintext].concat().into())
    }

    fn open(&self, context: &[u8], sealed: &[u8]) -> Result<Bytes, CipherError> {
        let plaintext = sealed.get(32..).ok_or(CipherError::NotAuthentic)?;
        let is_authentic = self.seal(context, plaintext)? == sealed;
        let plaintext = is_authentic.then(|| Bytes::copy_from_slice(plaintext));
        plaintext.ok_or(CipherError::NotAuthentic)
    }

    fn random(&self) -> [u8; 16] {
        u128::from(self.0.fetch_add(1, Ordering::Relaxed) + 1).to_le_bytes()
    }
}

/// A disk whose content the host can replace at any time.
#[derive(Clone, Default)]
struct Disk(Arc<Mutex<MemoryStore>>);

impl Disk {
    fn get(&self) -> std::sync::MutexGuard<'_, MemoryStore> {
        self.0.lock().expect("no panic")
    }

    fn of(store: MemoryStore) -> Self {
        Self(Arc::new(Mutex::new(store)))
    }
}

impl LogStore for Disk {
    fn is_durable(&self) -> bool {
        true
    }
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        self.get().groups()
    }
    fn submit(&mut self, batch: WriteBatch) -> Result<Token, SubmitError> {
        self.get().submit(batch)
    }
    fn completed(&mut self, out: &mut Vec<Completion>) {
        self.get().completed(out);
    }
    fn wake_on_completion(&mut self, waker: &Waker) {
        self.get().wake_on_completion(waker);
    }
    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        self.get().write(batch)
    }
    fn load(&mut self, group: GroupId) -> Result<Option<GroupState>, StoreError> {
        self.get().load(group)
    }
    fn entries(
        &mut self,
        group: GroupId,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.get().entries(group, range, max_bytes)
    }
    fn chunk(&mut self, group: GroupId, number: u32) -> Result<Option<Bytes>, StoreError> {
        self.get().chunk(group, number)
    }
}

/// Everything that a store holds about a group.
#[derive(Clone, Debug, PartialEq)]
struct Content {
    hard_state: Option<Bytes>,
    snapshot: Option<(SnapshotMeta, Vec<Bytes>)>,
    entries: Vec<Entry>,
}

impl Content {
    fn read(store: &mut impl LogStore) -> Result<Self, StoreError> {
        let state = store.load(GROUP)?.expect("the group exists");
        let mut snapshot = None;
        if let Some(meta) = state.snapshot {
            let chunks = (0..meta.chunks).map(|number| store.chunk(GROUP, number));
            let chunks = chunks.collect::<Result<Vec<_>, _>>()?;
            snapshot = Some((meta, chunks.into_iter().flatten().collect()));
        }
        Ok(Self {
            hard_state: state.hard_state,
            snapshot,
            entries: store.entries(GROUP, state.base.index + 1..=state.last.index, usize::MAX)?,
        })
    }

    /// Builds a disk with this content, if the store's own rules allow it.
    fn forge(&self) -> Option<Disk> {
        let mut store = MemoryStore::default();
        store.open(GROUP, Incarnation(1)).expect("created");
        let first = self.entries.first().map_or(1, |entry| entry.index);
        let start = SnapshotMeta {
            last: Position {
                index: first - 1,
                term: 0,
            },
            chunks: 0,
            meta: Bytes::new(),
        };
        let mut batch = WriteBatch::new(GROUP).append(self.entries.clone());
        batch.install = (first > 1).then_some(start);
        batch.hard_state.clone_from(&self.hard_state);
        store.write(batch).ok()?;
        if let Some((meta, chunks)) = self.snapshot.clone() {
            let staged = (0..)
                .zip(chunks)
                .fold(WriteBatch::new(GROUP), |batch, (number, chunk)| {
                    batch.stage(number, chunk)
                });
            store.write(staged.install(meta)).ok()?;
        }
        Some(Disk::of(store))
    }
}

/// A process that writes random but valid batches to a sealed store and to a plain model.
struct Guest {
    disk: Disk,
    sealed: Sealed<Disk>,
    model: MemoryStore,
    lineage: u8,
}

impl Guest {
    fn start(disk: MemoryStore, model: MemoryStore, cipher: &Arc<Tags>, lineage: u8) -> Self {
        let disk = Disk::of(disk);
        let sealed = Sealed::new(disk.clone(), Some(Arc::clone(cipher) as _));
        let mut guest = Self {
            disk,
            sealed,
            model,
            lineage,
        };
        guest.sealed.verify().expect("an honest disk is accepted");
        guest.sealed.open(GROUP, Incarnation(1)).expect("opened");
        guest.model.open(GROUP, Incarnation(1)).expect("opened");
        guest
    }

    fn step(&mut self, rng: &mut Prng) {
        let state = self.model.load(GROUP).expect("loaded").expect("there");
        let installed = state.snapshot.as_ref().map_or(0, |it| it.last.index);
        let (floor, last) = (installed.max(state.base.index), state.last);
        let within = floor + rng.below((last.index - floor) as usize + 1) as u64;
        let choice = if state.hard_state.is_none() {
            0
        } else {
            rng.below(10)
        };
        let mut unique = || Bytes::copy_from_slice(&rng.next().to_le_bytes());
        let mut append = |batch: WriteBatch, from: u64| {
            // Terms repeat across branches, as they can across lineages.
            batch.append((from..from + 2).map(|index| Entry {
                index,
                term: last.term,
                payload: unique(),
            }))
        };
        let batch = WriteBatch::new(GROUP);
        let batch = match choice {
            0 | 1 => {
                self.lineage += u8::from(choice == 1);
                let hard = HardState {
                    lineage: Lineage([self.lineage; 32]),
                    commit: LogIndex(within),
                    starts: rng.next(),
                    ..HardState::default()
                };
                batch.hard_state(hard.encode())
            }
            2 => batch.truncate_from(within + 1),
            3 => append(batch.truncate_from(within + 1), within + 1),
            4 | 5 => {
                let index = if choice == 4 { within } else { last.index + 3 };
                let staged = batch.stage(0, unique()).stage(1, unique());
                self.write(staged);
                let last = Position {
                    index,
                    term: last.term,
                };
                WriteBatch::new(GROUP).install(SnapshotMeta {
                    last,
                    chunks: 2,
                    meta: unique(),
                })
            }
            6 => batch.compact_through(installed),
            _ => append(batch, last.index + 1),
        };
        self.write(batch);
    }

    fn write(&mut self, batch: WriteBatch) {
        self.model.write(batch.clone()).expect("a valid batch");
        self.sealed.write(batch).expect("a valid batch");
    }
}

/// One state of a disk: as the host sees it, and as the guest wrote it.
struct Moment {
    sealed: Content,
    plain: Content,
    /// The moment that this one follows.
    parent: Option<usize>,
}

/// Runs guests that restart from copies of earlier disks, so that histories branch.
fn histories(rng: &mut Prng, cipher: &Arc<Tags>) -> Vec<Moment> {
    let mut copies = vec![(MemoryStore::default(), MemoryStore::default(), 0, None)];
    let mut moments = Vec::new();
    for _ in 0..4 {
        let (disk, model, lineage, mut parent) = copies[rng.below(copies.len())].clone();
        let mut guest = Guest::start(disk, model, cipher, lineage);
        for _ in 0..10 {
            guest.step(rng);
            if rng.below(4) == 0 {
                guest
                    .sealed
                    .open(GROUP, Incarnation(1))
                    .expect("an honest disk opens again");
            }
            let plain = Content::read(&mut guest.model).expect("read");
            assert_eq!(Content::read(&mut guest.sealed).expect("read"), plain);
            let sealed = Content::read(&mut guest.disk).expect("read");
            moments.push(Moment {
                sealed,
                plain,
                parent,
            });
            parent = Some(moments.len() - 1);
            copies.push((
                guest.disk.get().clone(),
                guest.model.clone(),
                guest.lineage,
                parent,
            ));
        }
    }
    moments
}

fn accept(forged: &Content, cipher: &Arc<Tags>) -> Option<Result<Content, StoreError>> {
    let mut store = Sealed::new(forged.forge()?, Some(Arc::clone(cipher) as _));
    let opened = store
        .verify()
        .and_then(|()| store.open(GROUP, Incarnation(1)));
    Some(opened.and_then(|_| Content::read(&mut store)))
}

// Guarantees: A2
#[test]
fn records_of_different_histories_cannot_be_combined() {
    let (mut accepted, mut refused) = (0, 0);
    for seed in 0..60 {
        let (mut rng, cipher) = (Prng::new(seed), Arc::default());
        let moments = histories(&mut rng, &cipher);
        for _ in 0..200 {
            let [base, other] = [(); 2].map(|()| rng.below(moments.len()));
            let (mut forged, donor) = (moments[base].sealed.clone(), &moments[other].sealed);
            match (rng.below(4), &mut forged.snapshot, &donor.snapshot) {
                (0, Some((_, own)), Some((_, other))) => own[1] = other[1].clone(),
                (0 | 1, own, other) => own.clone_from(other),
                _ => {
                    let from = donor.entries.first().map_or(0, |it| it.index) + rng.below(4) as u64;
                    forged.entries.retain(|entry| entry.index < from);
                    let tail = donor.entries.iter().filter(|entry| entry.index >= from);
                    forged.entries.extend(tail.cloned());
                }
            }
            let content = match accept(&forged, &cipher) {
                None => continue,
                Some(Ok(content)) => content,
                Some(Err(error)) => {
                    assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
                    refused += 1;
                    continue;
                }
            };
            accepted += 1;
            // Whatever is accepted must have been written on one line of descent through its header.
            let line_to = |end| core::iter::successors(Some(end), |at: &usize| moments[*at].parent);
            // A guest that has written no header yet still shows the one of its predecessor.
            let has_header = |it: &Moment| it.sealed.hard_state == forged.hard_state;
            let base = moments.iter().position(has_header).expect("there");
            let own = &moments[base].plain;
            let lineage = |content: &Content| {
                content
                    .hard_state
                    .clone()
                    .map(|it| HardState::decode(it).expect("decoded").lineage)
            };
            let is_one_history = (0..moments.len()).any(|end| {
                let line: Vec<_> = line_to(end).map(|at| &moments[at].plain).collect();
                let agrees = |entry: &Entry| {
                    let mut own = own.entries.iter();
                    own.all(|own| own.index != entry.index || own == entry)
                };
                line_to(end).any(|at| at == base)
                    && lineage(&moments[end].plain) == lineage(own)
                    && content.entries.iter().all(|entry| {
                        agrees(entry) && line.iter().any(|it| it.entries.contains(entry))
                    })
                    && (content.snapshot.is_none()
                        || line.iter().any(|it| it.snapshot == content.snapshot))
            });
            assert!(is_one_history, "seed {seed}: {own:?} became {content:?}");
        }
    }
    assert!(accepted > 500 && refused > 2_000, "{accepted} {refused}");
}

// Guarantees: A2
#[test]
fn a_changed_moved_or_plain_record_is_refused() {
    let (mut rng, cipher) = (Prng::new(1), Arc::default());
    let mut checked = 0;
    let moments = (0..10).flat_map(|_| histories(&mut rng, &cipher));
    for moment in moments.filter(|it| it.sealed.snapshot.is_some() && it.sealed.entries.len() > 1) {
        assert_eq!(
            accept(&moment.sealed, &cipher),
            Some(Ok(moment.plain.clone()))
        );
        fn flip(bytes: &mut Bytes) {
            let mut changed = bytes.to_vec();
            *changed.last_mut().expect("not empty") ^= 1;
            *bytes = changed.into();
        }
        fn snapshot(content: &mut Content) -> &mut (SnapshotMeta, Vec<Bytes>) {
            content.snapshot.as_mut().expect("there")
        }
        let changes: [fn(&mut Content, &Content); 10] = [
            |it, _| flip(it.hard_state.as_mut().expect("there")),
            |it, _| it.hard_state = None,
            |it, plain| it.clone_from(plain),
            |it, _| flip(&mut it.entries[1].payload),
            |it, _| it.entries[0].payload = it.entries[1].payload.clone(),
            |it, plain| it.entries[1] = plain.entries[1].clone(),
            |it, _| flip(&mut snapshot(it).0.meta),
            |it, _| snapshot(it).0.last.term += 1,
            |it, _| flip(&mut snapshot(it).1[0]),
            |it, _| snapshot(it).1.reverse(),
        ];
        for (nth, change) in changes.into_iter().enumerate() {
            let mut forged = moment.sealed.clone();
            change(&mut forged, &moment.plain);
            let outcome = accept(&forged, &cipher).expect("a valid store");
            assert!(
                matches!(outcome, Err(StoreError::Corrupt { .. })),
                "{nth}: {outcome:?}"
            );
            checked += 1;
        }
    }
    assert!(checked > 100, "{checked}");
}

// Guarantees: A3
#[test]
fn a_process_notices_that_its_own_writes_were_rolled_back() {
    for seed in 0..200 {
        let (mut rng, cipher) = (Prng::new(seed), Arc::default());
        let mut guest = Guest::start(MemoryStore::default(), MemoryStore::default(), &cipher, 0);
        (0..=rng.below(8)).for_each(|_| guest.step(&mut rng));
        let (copy, before) = (guest.disk.get().clone(), guest.model.load(GROUP));
        (0..3).for_each(|_| guest.step(&mut rng));
        let after = guest.model.load(GROUP);
        let essence = |state: Result<Option<GroupState>, _>| {
            let state = state.ok().flatten().expect("there");
            (state.hard_state, state.last)
        };
        let is_removed = seed % 4 == 0;
        if is_removed {
            guest.write(WriteBatch::new(GROUP).remove());
        } else if essence(before) == essence(after) {
            continue;
        }
        *guest.disk.get() = if seed % 4 == 1 {
            MemoryStore::default()
        } else {
            copy
        };
        let error = guest
            .sealed
            .open(GROUP, Incarnation(1))
            .expect_err("refused");
        assert!(
            error.to_string().contains("rolled back"),
            "seed {seed}: {error}"
        );
    }
}

// Guarantees: A3
#[test]
fn a_process_notices_a_hidden_log_and_its_state_from_before_a_reset() {
    for seed in 0..200 {
        let (mut rng, cipher) = (Prng::new(seed), Arc::default());
        let mut guest = Guest::start(MemoryStore::default(), MemoryStore::default(), &cipher, 0);
        (0..12).for_each(|_| guest.step(&mut rng));
        let state = guest.model.load(GROUP).expect("loaded").expect("there");
        if seed % 2 == 0 {
            let earlier = guest.disk.get().clone();
            guest.write(WriteBatch::new(GROUP).remove().create(Incarnation(2)));
            (0..rng.below(3)).for_each(|_| guest.step(&mut rng));
            *guest.disk.get() = earlier;
        } else if state.last.index > state.snapshot.map_or(0, |it| it.last.index) {
            let hide = WriteBatch::new(GROUP).compact_through(state.last.index);
            guest.disk.write(hide).expect("written");
        } else {
            continue;
        }
        let opened = guest.sealed.open(GROUP, Incarnation(1));
        assert!(
            matches!(opened, Err(StoreError::Corrupt { .. })),
            "seed {seed}: {opened:?}"
        );
    }
}
