//! A model of several consumer groups, under delays, filters, batches, repairs and resets.

use {
    super::*,
    crate::work::{Due, Stage},
    mosaik_storage::segments::verify,
};

const KEYS: [&[u8]; 5] = [b"", b"a1", b"a2", b"b1", b"b2"];
const LATE: &str = "late";
const MAX_BYTES: u64 = 4_000;

struct Stored {
    key: &'static [u8],
    value: Vec<u8>,
    due: u64,
}

#[derive(Default)]
struct Group {
    name: &'static str,
    filter: Option<Filter>,
    /// The unfinished items, in the order in which they became due.
    open: Vec<u64>,
    /// The dead letters that have been given back. They are ordered only among the items in the
    /// window.
    retried: BTreeSet<u64>,
    held: Vec<(u64, u64)>,
    /// Every dead letter with its item's record, and whether it is still open.
    letters: Vec<(Letter, Vec<u8>, bool)>,
}

impl Group {
    fn finish(&mut self, offset: u64) {
        let before = self.open.len();
        self.open.retain(|other| *other != offset);
        assert!(self.retried.remove(&offset) || self.open.len() < before);
    }
}

struct Model {
    topic: Topic,
    random: Prng,
    items: Vec<Stored>,
    /// The items that are not due, by time and offset.
    waiting: BTreeSet<(u64, u64)>,
    cancelled: BTreeSet<u64>,
    ids: BTreeMap<u128, u64>,
    groups: Vec<Group>,
    /// Whether retention spares unfinished items.
    is_exact: bool,
    seen: BTreeSet<&'static str>,
}

impl Model {
    fn new(seed: u64) -> Self {
        let policy = [WhenFull::Refuse, WhenFull::Refuse, WhenFull::DropOldest][seed as usize % 3];
        let mut topic = Topic::new(Settings {
            max_bytes: Some(MAX_BYTES),
            max_age_ms: Some(2_000),
            when_full: Some(policy),
            rules: None,
        });
        let filters = [
            ("prefix", Some(Filter::Prefix(b"a".into()))),
            ("key", Some(Filter::Key(b"a1".into()))),
            ("all", None),
        ];
        let groups = filters.into_iter().take(2 + seed as usize % 2);
        let groups = groups.map(|(name, filter)| {
            topic.run(match filter.clone() {
                Some(filter) => Operation::Select(name.into(), 0, filter),
                None => Operation::Join(name.into(), 0),
            });
            Group {
                name,
                filter,
                ..Group::default()
            }
        });
        Self {
            groups: groups.collect(),
            topic,
            random: Prng::new(seed),
            items: Vec::new(),
            waiting: BTreeSet::new(),
            cancelled: BTreeSet::new(),
            ids: BTreeMap::new(),
            is_exact: policy == WhenFull::Refuse,
            seen: BTreeSet::new(),
        }
    }

    fn offer(&mut self, offset: u64) {
        let key = self.items[offset as usize].key;
        for group in &mut self.groups {
            let is_selected = group
                .filter
                .as_ref()
                .is_none_or(|filter| filter.selects(key));
            group.open.extend(is_selected.then_some(offset));
        }
    }

    fn pass(&mut self, millis: u64) {
        self.topic.now += millis;
        while let Some(&(due, offset)) = self.waiting.first()
            && due <= self.topic.now
        {
            self.waiting.pop_first();
            self.offer(offset);
        }
        self.topic.run(Operation::Tick);
    }

    fn bytes(&self, file: Segment, position: u64) -> &[u8] {
        &self.topic.files[&file.id()][(position - file.id()) as usize..]
    }

    fn kept(&self, handle: u64) -> &[u8] {
        let item = self.topic.state.kept(handle).unwrap();
        let file = self.topic.state.file_of(&item).unwrap();
        &self.bytes(file, item.position)[..item.size as usize]
    }

    /// Reads a granted item as a keeper does.
    fn read(&self, group: &str, Grant { at, size, .. }: Grant) -> &[u8] {
        let state = &self.topic.state;
        match state.groups[group].handle(at.offset) {
            Some(handle) => self.kept(handle),
            None => {
                &self.bytes(state.locate(at.offset).unwrap().unwrap(), at.position)[..size as usize]
            }
        }
    }

    fn scan(&mut self, nth: usize) -> Scan {
        let (state, Group { name, filter, .. }) = (&self.topic.state, &self.groups[nth]);
        let group = &state.groups[*name];
        let mut scan = Scan::starting(group.born(), group.reach());
        let mut page = &[][..];
        if let Some(file) = state.locate(group.next.offset).unwrap() {
            let mut at = file.start;
            while at.offset < group.next.offset {
                at = at.after(
                    Record::decode(self.bytes(file, at.position))
                        .unwrap()
                        .size(),
                );
            }
            (scan.to.next, page) = (at, self.bytes(file, at.position));
        }
        state.scan(&mut scan, page, filter.as_ref());
        scan.items.retain(|item| match (item, filter) {
            (Listed::Due { offset, .. }, Some(filter)) => {
                filter.selects(Record::decode(self.kept(*offset)).unwrap().key)
            }
            _ => true,
        });
        scan
    }

    fn publish(&mut self) {
        let (now, end) = (self.topic.now, self.items.len() as u64);
        let (mut drafts, mut items) = (Vec::new(), Vec::new());
        for _ in 0..=self.random.below(4) {
            let key = KEYS[self.random.below(KEYS.len())];
            let value = vec![self.random.below(256) as u8; self.random.below(40)];
            let id = Some(self.random.below(900) as u128).filter(|id| (1..300).contains(id));
            let due = match self.random.below(8) {
                0 => Some(Due::After(self.random.below(300) as u64)),
                1 => Some(Due::At(
                    (now + self.random.below(6_000) as u64).saturating_sub(500),
                )),
                _ => None,
            };
            let draft = Draft {
                id,
                schema: 0,
                key: Raw(key),
                note: Raw(&[]),
                value: Raw(&value),
            };
            draft.encode_due(due, &mut drafts);
            let due = due.map_or(0, |due| due.time(now));
            items.push((id, Stored { key, value, due }));
        }
        let expected_end = [None, Some(end), Some(end + 1)][self.random.below(3)];
        let whole = (self.random.below(2) == 0).then_some(Whole { expected_end });
        let is_repeat = items
            .iter()
            .all(|item| item.0.is_some_and(|id| self.ids.contains_key(&id)));
        let is_conflict = whole.is_some() && expected_end == Some(end + 1) && !is_repeat;
        match self.topic.run(Operation::Append(drafts.into(), whole)) {
            Outcome::Moved(at) => assert!(is_conflict && at == end),
            Outcome::Refused(Refusal::Full { .. }) => {
                assert!(whole.is_some());
                self.seen.insert("a refused batch");
            }
            Outcome::Published(runs, refusal) => {
                let offsets = runs.iter().flat_map(|run| run.0..run.0 + u64::from(run.1));
                assert_eq!(offsets.clone().count() == items.len(), refusal.is_none());
                assert!(!is_conflict && (whole.is_none() || refusal.is_none()));
                for (offset, (id, item)) in offsets.zip(items) {
                    self.note(offset, id, item);
                }
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(self.topic.state.end.offset, self.items.len() as u64);
    }

    fn note(&mut self, offset: u64, id: Option<u128>, item: Stored) {
        let (next, due) = (self.items.len() as u64, item.due);
        assert_eq!(
            offset,
            id.map_or(next, |id| *self.ids.entry(id).or_insert(next))
        );
        if offset == next {
            self.items.push(item);
            if due > self.topic.now {
                self.waiting.insert((due, offset));
            } else {
                self.offer(offset);
            }
        }
    }

    fn cancel(&mut self) {
        let Some((&id, &offset)) = self
            .ids
            .iter()
            .nth(self.random.below(self.ids.len().max(1)))
        else {
            return;
        };
        let is_cancelled = self
            .waiting
            .remove(&(self.items[offset as usize].due, offset));
        if is_cancelled {
            self.ids.remove(&id);
            self.cancelled.insert(offset);
            self.seen.insert("a cancellation");
        }
        let unknown = Vec::from_iter((!is_cancelled).then_some(0));
        assert_eq!(
            self.topic.run(Operation::Cancel(vec![id])),
            Outcome::Settled(unknown)
        );
    }

    fn lease(&mut self, nth: usize) {
        let (name, scan) = (self.groups[nth].name, self.scan(nth));
        if self.random.below(4) == 0 {
            // A concurrent claim has brought the same items.
            self.topic
                .run(Operation::Advance(name.into(), scan.clone()));
        }
        let claim = Claim {
            group: name.into(),
            count: 1 + self.random.below(4) as u32,
            lease_ms: 500,
            max_deliveries: 2,
            until_drained: false,
        };
        let (token, grants) = match self
            .topic
            .run(Operation::Lease(claim, "worker".into(), scan))
        {
            Outcome::Claimed { token, grants } => (token, grants),
            Outcome::Refused(Refusal::Gap { .. }) if !self.is_exact => return,
            other => panic!("{other:?}"),
        };
        for grant in grants {
            let (offset, group) = (grant.at.offset, &self.groups[nth]);
            let (item, record) = (
                &self.items[offset as usize],
                Record::decode(self.read(name, grant)).unwrap(),
            );
            assert_eq!(
                (record.offset, record.key, record.value),
                (offset, item.key, &item.value[..])
            );
            assert!(item.due <= self.topic.now, "early");
            assert!(
                group.open.contains(&offset) || group.retried.contains(&offset),
                "finished, or not selected"
            );
            let has_key =
                |other: &&u64| !item.key.is_empty() && self.items[**other as usize].key == item.key;
            let window = &self.topic.state.groups[name];
            let is_running = |other: &&u64| {
                window
                    .standing(**other)
                    .is_some_and(|standing| standing.stage == Stage::Claimed)
            };
            let same = group.open.iter().chain(&group.retried).filter(has_key);
            assert!(
                same.filter(is_running).all(|other| *other == offset),
                "a key runs twice"
            );
            if self.is_exact && !group.retried.contains(&offset) {
                assert!(
                    group
                        .open
                        .iter()
                        .find(has_key)
                        .is_none_or(|first| *first == offset),
                    "out of order"
                );
            }
            if self.topic.state.locate(offset).is_err() {
                self.seen.insert("an item that outlasts its segment");
            }
            self.groups[nth].held.push((offset, token));
        }
    }

    fn settle(&mut self, nth: usize) {
        let group = &mut self.groups[nth];
        for (offset, token) in core::mem::take(&mut group.held) {
            let verdict = match self.random.below(12) {
                0 => Verdict::Fail {
                    delay_ms: 200,
                    error: "é".repeat(999),
                },
                1 => Verdict::Reject("no".into()),
                2 => Verdict::Release,
                3 => continue,
                _ => Verdict::Ack,
            };
            let is_ack = matches!(verdict, Verdict::Ack);
            let settlement = Settlement {
                offset,
                token,
                verdict,
            };
            let outcome = self
                .topic
                .run(Operation::Settle(group.name.into(), vec![settlement]));
            if is_ack && outcome == Outcome::Settled(Vec::new()) {
                group.finish(offset);
            }
        }
    }

    fn repair(&mut self, nth: usize) {
        let group = &mut self.groups[nth];
        let Some(&offset) = group.open.get(self.random.below(4)) else {
            return;
        };
        let stage = self.topic.state.groups[group.name]
            .standing(offset)
            .map(|standing| standing.stage);
        if self.random.below(2) == 0 {
            let outcome = self.topic.run(Operation::Hasten(group.name.into(), offset));
            assert_eq!(
                outcome,
                Outcome::Count((stage == Some(Stage::Delayed)).into())
            );
        } else if self.topic.run(Operation::Skip(group.name.into(), offset)) == Outcome::Count(1) {
            group.finish(offset);
        }
    }

    /// Retries or discards some letters, of which a concurrent request may have closed a few.
    fn resolve(&mut self, nth: usize) {
        let (is_retry, group) = (self.random.below(3) > 0, &mut self.groups[nth]);
        let chosen: Vec<_> = (0..group.letters.len())
            .rev()
            .take(6)
            .rev()
            .filter(|_| self.random.below(2) == 0)
            .collect();
        let others = group
            .letters
            .iter()
            .enumerate()
            .find(|(at, letter)| letter.2 && !chosen.contains(at));
        let resolution = Resolution {
            group: group.name.into(),
            letters: chosen.iter().map(|index| group.letters[*index].0).collect(),
            records: is_retry.then(|| {
                chosen
                    .iter()
                    .flat_map(|index| group.letters[*index].1.clone())
                    .collect()
            }),
            before: others.map_or(
                Letter {
                    time: 0,
                    offset: group.letters.len() as u64,
                },
                |entry| entry.1.0,
            ),
        };
        let count = match self.topic.run(Operation::Resolve(resolution)) {
            Outcome::Count(count) => count as usize,
            Outcome::Refused(Refusal::Full { .. }) => 0,
            other => panic!("{other:?}"),
        };
        let open: Vec<_> = chosen
            .into_iter()
            .filter(|index| group.letters[*index].2)
            .collect();
        assert!(count <= open.len(), "a letter is closed twice");
        for at in open.into_iter().take(count) {
            group.letters[at].2 = false;
            let offset = Record::decode(&group.letters[at].1).unwrap().offset;
            if is_retry {
                assert!(group.retried.insert(offset));
                self.seen.insert("a retried letter");
            }
        }
        let closed = self.topic.state.closed_letters(group.name);
        assert!(
            group
                .letters
                .iter()
                .all(|letter| closed.contains(&letter.0) != letter.2)
        );
    }

    /// Resets a group, or adds one with its filter, at the first item or a later one.
    fn place(&mut self, mut nth: usize) {
        let (first, end) = (self.topic.state.first().offset, self.items.len() as u64);
        let start =
            first + (self.random.below(2) * self.random.below((end - first) as usize + 1)) as u64;
        let filter = self.groups[nth].filter.clone();
        let operation = if self.groups.iter().all(|group| group.name != LATE) {
            nth = self.groups.len();
            self.groups.push(Group {
                name: LATE,
                filter: filter.clone(),
                ..Group::default()
            });
            match filter.clone() {
                Some(filter) => Operation::Select(LATE.into(), start, filter),
                None => Operation::Join(LATE.into(), start),
            }
        } else {
            self.discard_letters(nth);
            Operation::Reset(self.groups[nth].name.into(), start)
        };
        assert_eq!(self.topic.run(operation), Outcome::Done);

        // Every due item from the start on must come. The line only says which of them come later
        // than their offsets.
        let is_due = |offset: &u64| {
            self.items[*offset as usize].due <= self.topic.now && !self.cancelled.contains(offset)
        };
        let mut ranks: BTreeMap<_, _> = (start..end)
            .filter(is_due)
            .map(|offset| (offset, (offset, usize::MAX)))
            .collect();
        let arrivals = self.topic.state.line.arrivals.iter().enumerate();
        for (number, arrival) in arrivals.filter(|(_, arrival)| arrival.before > start) {
            ranks.insert(arrival.handle, (arrival.before, number));
        }
        ranks.retain(|offset, _| {
            filter
                .as_ref()
                .is_none_or(|filter| filter.selects(self.items[*offset as usize].key))
        });
        let group = &mut self.groups[nth];
        group.open = ranks.keys().copied().collect();
        group.open.sort_by_key(|offset| ranks[offset]);
        group.retried.clear();
        ranks.retain(|offset, rank| rank.0 == *offset && self.topic.state.kept(*offset).is_some());
        if !ranks.is_empty() {
            self.seen
                .insert("a start before a due item that another group holds");
        }
    }

    /// The model has each item once in a group, which a retry after a reset would break.
    fn discard_letters(&mut self, nth: usize) {
        let group = &mut self.groups[nth];
        self.topic.run(Operation::Resolve(Resolution {
            group: group.name.into(),
            letters: group.letters.iter().map(|letter| letter.0).collect(),
            records: None,
            before: Letter {
                time: 0,
                offset: group.letters.len() as u64,
            },
        }));
        for (.., is_open) in &mut group.letters {
            *is_open = false;
        }
    }

    /// Does what the leader does by itself.
    fn tend(&mut self) {
        if self.groups.iter().any(|group| group.name == LATE)
            && self.topic.state.may_miscount(&Operation::Tick)
        {
            self.topic.run(Operation::CountExactly);
        }
        for nth in 0..self.groups.len() {
            let name = self.groups[nth].name;
            let dead: Vec<_> = self.topic.state.groups[name].dead().collect();
            for Burial { grant, token, .. } in dead {
                let record = self.read(name, grant).to_vec();
                let group = &mut self.groups[nth];
                let letter = Letter {
                    time: 0,
                    offset: group.letters.len() as u64,
                };
                group.letters.push((letter, record, true));
                group.finish(grant.at.offset);
                self.topic.run(Operation::Buried(
                    name.into(),
                    vec![(grant.at.offset, token)],
                ));
            }
        }
        let handles: Vec<_> = self
            .topic
            .state
            .to_shelve()
            .iter()
            .map(|item| item.handle)
            .collect();
        if !handles.is_empty() && self.random.below(4) == 0 {
            let records = handles
                .iter()
                .flat_map(|handle| self.kept(*handle).to_vec())
                .collect();
            self.topic.run(Operation::Shelve(handles, records));
            self.seen.insert("a move");
        }
    }

    fn export_and_import(&mut self) {
        let old = core::mem::take(&mut self.topic);
        let (head, tail) = old.state.export();
        let files = old
            .state
            .files()
            .map(|file| old.state.export_file(file)(old.files[&file.id()].clone().into()));
        self.topic.now = old.now;
        for step in head.into_iter().chain(files).chain(tail) {
            let mut appended = Vec::new();
            assert_eq!(
                self.topic
                    .state
                    .apply_entry(Entry::Import(step), old.now, &mut appended),
                Outcome::Done
            );
            self.topic.write(appended);
        }
        self.topic.twin = State::decode(&self.topic.state.encode()).unwrap();
        assert_eq!(self.topic.state.bytes(), old.state.bytes());
        for group in &mut self.groups {
            group.held.clear();
        }
    }

    fn check(&self) {
        let state = &self.topic.state;
        assert_eq!(state.delayed_count(), self.waiting.len() as u64);
        assert_eq!(state.next_due(), self.waiting.first().map(|entry| entry.0));
        for file in state.files() {
            assert_eq!(
                verify(&self.topic.files[&file.id()]),
                (file.len(), file.checksum)
            );
        }
        let lags: BTreeMap<_, _> = state
            .groups
            .keys()
            .map(String::as_str)
            .zip(state.lags())
            .collect();
        for group in self.groups.iter().filter(|_| self.is_exact) {
            let (real, open) = (
                &state.groups[group.name],
                group.open.len() + group.retried.len(),
            );
            assert_eq!(real.missed, 0);
            assert!(
                lags[group.name] >= open as u64
                    && (group.filter.is_some() || lags[group.name] == open as u64)
            );
        }
    }
}

// Guarantees: L1, L2, L3
#[test]
fn groups_follow_the_model_under_delays_filters_batches_and_repairs() {
    let seen = run_model(0..48, false);
    assert_eq!(seen.len(), 5, "{seen:?}");
}

// Guarantees: L2, L3
#[test]
fn groups_that_are_added_or_reset_follow_the_model() {
    let seen = run_model(48..66, true);
    assert_eq!(seen.len(), 6, "{seen:?}");
}

/// Returns the rare cases that have occurred.
fn run_model(seeds: core::ops::Range<u64>, places_groups: bool) -> BTreeSet<&'static str> {
    let mut seen = BTreeSet::new();
    for seed in seeds {
        println!("seed {seed}");
        let mut model = Model::new(seed);
        for step in 0..2_400 {
            let (millis, nth) = (
                model.random.below(24),
                model.random.below(model.groups.len()),
            );
            model.pass(millis as u64);
            model.tend();
            match (model.random.below(32), step < 1_200) {
                (0..6, true) => model.publish(),
                (6..9, true) => model.cancel(),
                (9, true) => model.repair(nth),
                (10, true) => model.resolve(nth),
                (12, true) if places_groups && step % 3 == 0 => model.place(nth),
                (11, _) if step % 8 == 0 => model.export_and_import(),
                (11, _) => model.topic.twin = State::decode(&model.topic.state.encode()).unwrap(),
                (kind, _) if kind % 2 == 0 => model.lease(nth),
                _ => model.settle(nth),
            }
            model.tend();
            model.check();
        }
        let state = &model.topic.state;
        for group in &model.groups {
            let real = &state.groups[group.name];
            let left = (group.open.len() + group.retried.len()) as u64;
            assert!(
                state.is_drained(real) && left <= real.missed,
                "{}",
                group.name
            );
            assert!(group.filter.is_some() || left == real.missed);
        }
        assert_eq!(
            (state.bytes(), state.files().count(), state.kept.len),
            (0, 0, 0)
        );
        assert_eq!(state.encode(), model.topic.twin.encode());
        seen.extend(model.seen);
    }
    seen
}

#[test]
fn items_of_others_and_items_that_are_not_due_hold_nothing_back() {
    let mut model = Model::new(0);
    let append = |key, due| {
        let (mut drafts, note) = (Vec::new(), Raw(&[]));
        Draft {
            id: None,
            schema: 0,
            key: Raw(key),
            note,
            value: Raw(&[7; 40]),
        }
        .encode_due(due, &mut drafts);
        Operation::Append(drafts.into(), None)
    };
    model.topic.run(append(b"a1", Some(Due::After(1 << 30))));
    // Neither group has a worker, and no command is spent on them.
    for offset in 1..2_000 {
        model.topic.now += 1;
        let due = (offset % 9 == 0).then_some(Due::After(5));
        assert_eq!(
            model.topic.run(append(b"b1", due)),
            Outcome::Published(vec![(offset, 1)], None)
        );
    }
    let state = &model.topic.state;
    assert!(
        state.first().offset > 1_900 && state.groups.values().all(|group| state.is_drained(group))
    );
    assert_eq!(Record::decode(model.kept(0)).unwrap().key, b"a1");

    let is_stored = |_: &u32| {
        matches!(
            model.topic.run(append(b"a1", Some(Due::After(1 << 30)))),
            Outcome::Published(_, None)
        )
    };
    let stored = (0..200).take_while(is_stored).count() as u64;
    assert!(stored < MAX_BYTES / 40 && model.topic.state.bytes() <= MAX_BYTES);
    assert_eq!(model.topic.state.blocked_by(), Some(""));
}

#[test]
fn a_removed_item_that_another_group_holds_counts_as_missed_once_the_command_says_so() {
    for is_exact in [false, true] {
        let mut model = Model::new(2);
        let mut drafts = Vec::new();
        let (key, note, value) = (Raw(b"a1"), Raw(&[]), Raw(&[]));
        Draft {
            id: None,
            schema: 0,
            key,
            note,
            value,
        }
        .encode_due(Some(Due::After(1)), &mut drafts);
        model.topic.run(Operation::Append(drafts.into(), None));
        model.pass(1);
        for nth in 0..model.groups.len() {
            let scan = model.scan(nth);
            model
                .topic
                .run(Operation::Advance(model.groups[nth].name.into(), scan));
        }
        model.topic.run(Operation::Join(LATE.into(), 0));
        if is_exact {
            model.topic.run(Operation::CountExactly);
        }
        model.topic.twin = State::decode(&model.topic.state.encode()).unwrap();
        model.pass(3_000);
        assert_eq!(model.topic.twin.groups[LATE].missed, u64::from(is_exact));
    }
}
