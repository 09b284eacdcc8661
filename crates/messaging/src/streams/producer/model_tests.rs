//! Checks the producer's shared queue against a simple model with one list per subscription.

use {
    super::fanout::{Batch, Capacity, Fanout, FrameSource, LARGE_FRAME_BYTES},
    crate::streams::frame::{self, Frame, Parsed},
    bytes::{Bytes, BytesMut},
    proptest::prelude::*,
    std::collections::{BTreeMap, VecDeque},
};

const ITEMS: usize = 16;
const BYTES: usize = 64 << 10;

#[derive(Clone, Debug)]
enum Op {
    Subscribe {
        is_filtered: bool,
        history: usize,
        /// Whether the consumer asks to start at the stream's first item.
        first: bool,
    },
    Unsubscribe(usize),
    /// Stop keeping the first items for consumers that have yet to subscribe.
    ReleaseFirst,
    Confirm {
        who: usize,
        part: u8,
    },
    /// The connection breaks after some of the sent items have arrived.
    Resume {
        who: usize,
        part: u8,
    },
    Push {
        len: usize,
        selected: u8,
    },
    Take {
        who: usize,
        max_bytes: usize,
        completes: bool,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let lens = prop_oneof![8 => 4..64usize, 1 => LARGE_FRAME_BYTES..2 * LARGE_FRAME_BYTES];
    prop_oneof![
        1 => (any::<bool>(), 0..4usize, any::<bool>())
            .prop_map(|(is_filtered, history, first)| Op::Subscribe { is_filtered, history, first }),
        1 => any::<usize>().prop_map(Op::Unsubscribe),
        1 => Just(Op::ReleaseFirst),
        2 => (any::<usize>(), any::<u8>()).prop_map(|(who, part)| Op::Confirm { who, part }),
        1 => (any::<usize>(), any::<u8>()).prop_map(|(who, part)| Op::Resume { who, part }),
        8 => (lens, any::<u8>()).prop_map(|(len, selected)| Op::Push { len, selected }),
        5 => (any::<usize>(), 1..40_000usize, any::<bool>())
            .prop_map(|(who, max_bytes, completes)| Op::Take { who, max_bytes, completes }),
    ]
}

#[derive(Default)]
struct Expected {
    is_filtered: bool,
    items: VecDeque<u32>,
    offered: u64,
    /// Items that are sent but not confirmed.
    sent: VecDeque<u32>,
    confirmed: u64,
    /// The number of items in the batch being written.
    in_flight: usize,
    /// The number of sent items that were queued again because the subscription was resumed.
    returned: usize,
}

fn part_of(count: usize, part: u8) -> usize {
    count * usize::from(part) / 255
}

/// Returns whether the mask `selected` includes subscription `id`.
const fn wants(id: u64, selected: u8) -> bool {
    selected >> (id % 8) & 1 == 1
}

fn framed(number: u32, len: usize, buffer: &mut BytesMut) -> usize {
    frame::begin_item(buffer);
    buffer.extend_from_slice(&number.to_le_bytes());
    buffer.resize(frame::MAX_PREFIX + len.max(4), 0);
    frame::finish_item(buffer)
}

fn numbers(chunks: &[Bytes]) -> Vec<u32> {
    let bytes = chunks.concat();
    let mut rest = bytes.as_slice();
    let mut numbers = Vec::new();
    while !rest.is_empty() {
        let Ok(Parsed::Frame(Frame::Item(item), len)) = frame::parse(rest, usize::MAX) else {
            panic!("a batch ends within a frame");
        };
        numbers.push(u32::from_le_bytes(item[..4].try_into().unwrap()));
        rest = &rest[len..];
    }
    numbers
}

struct Run {
    fanout: Fanout,
    model: BTreeMap<u64, Expected>,
    next: u32,
    /// Every pushed item with its mask of matching subscriptions.
    pushed: Vec<(u32, u8)>,
    /// Maps the id that a subscription got when it was resumed to the id that it started with.
    names: BTreeMap<u64, u64>,
}

impl Run {
    fn pick(&self, at: usize) -> Option<u64> {
        let count = self.model.len();
        if count == 0 {
            None
        } else {
            self.model.keys().nth(at % count).copied()
        }
    }

    fn apply(&mut self, op: &Op) {
        match *op {
            Op::Subscribe {
                is_filtered,
                history,
                first,
            } => self.subscribe(is_filtered, history, first),
            Op::ReleaseFirst => self.fanout.release_first(),
            Op::Confirm { who, part } => {
                if let Some(id) = self.pick(who) {
                    let expected = self.model.get_mut(&id).unwrap();
                    let count = part_of(expected.sent.len(), part);
                    expected.sent.drain(..count);
                    expected.confirmed += count as u64;
                    let confirmed = expected.confirmed;
                    self.fanout.confirm(id, confirmed, &mut Vec::new());
                }
            }
            Op::Resume { who, part } => {
                if let Some(id) = self.pick(who) {
                    self.resume(id, part);
                }
            }
            Op::Unsubscribe(at) => {
                if let Some(id) = self.pick(at) {
                    let expected = self.model.remove(&id).unwrap();
                    assert_eq!(self.fanout.unsubscribe(id), Some(expected.offered));
                }
            }
            Op::Push { len, selected } => self.push(len, selected),
            Op::Take {
                who,
                max_bytes,
                completes,
            } => {
                if let Some(id) = self.pick(who) {
                    self.take(id, max_bytes, completes);
                }
            }
        }
    }

    fn resume(&mut self, old: u64, part: u8) {
        let mut expected = self.model.remove(&old).unwrap();
        expected
            .sent
            .extend(expected.items.drain(..expected.in_flight));
        let arrived = part_of(expected.sent.len(), part);
        let received = expected.confirmed + arrived as u64;
        let resumed = self.fanout.resume(old, received, &mut Vec::new());
        let (id, _) = resumed.expect("the queue loses nothing");
        let mut items = expected.sent.split_off(arrived);
        let returned = items.len();
        items.append(&mut expected.items);
        // Remember the id from before the resume, because it decides which items the model selects.
        self.names.insert(id, self.name(old));
        let continued = Expected {
            is_filtered: expected.is_filtered,
            offered: items.len() as u64,
            items,
            returned: returned + expected.returned,
            ..Expected::default()
        };
        self.model.insert(id, continued);
    }

    /// Returns a subscription's original id.
    fn name(&self, id: u64) -> u64 {
        self.names.get(&id).copied().unwrap_or(id)
    }

    fn subscribe(&mut self, is_filtered: bool, history: usize, first: bool) {
        let mut expected = Expected {
            is_filtered,
            ..Expected::default()
        };
        let mut frames = VecDeque::new();
        for _ in 0..history {
            let mut buffer = BytesMut::new();
            let start = framed(self.next, 4, &mut buffer);
            frames.push_back(buffer.freeze().slice(start..));
            expected.items.push_back(self.next);
            expected.offered += 1;
            self.next += 1;
        }
        let (id, _) = self.fanout.subscribe(is_filtered, frames);
        if first {
            let wanted = |selected| !is_filtered || wants(id, selected);
            let all = self.pushed.iter();
            let all = all.filter(|(_, selected)| wanted(*selected));
            let all: VecDeque<_> = all.map(|(number, _)| *number).collect();
            let chosen = all.clone();
            let select = |framed: &[u8]| chosen.contains(&numbers(&[framed.to_vec().into()])[0]);
            if self.fanout.begin_at_first(id, select) {
                expected.offered = all.len() as u64;
                expected.items = all;
            } else {
                assert!(!self.fanout.holds_first());
            }
        }
        self.model.insert(id, expected);
    }

    fn push(&mut self, len: usize, selected: u8) {
        if !self.fanout.check_capacity() {
            let longest = self
                .model
                .values()
                .map(|one| one.items.len())
                .max()
                .unwrap_or(0);
            assert!(
                longest > 0 || self.fanout.holds_first(),
                "the buffer is full although no subscription lags"
            );
            return;
        }
        let number = self.next;
        self.next += 1;
        let mut buffer = BytesMut::new();
        let start = framed(number, len, &mut buffer);
        let mut source = FrameSource::new(&mut buffer, start);
        let mut wake = Vec::new();
        self.pushed.push((number, selected));
        for (id, expected) in &mut self.model {
            let name = self.names.get(id).copied().unwrap_or(*id);
            let wanted = !expected.is_filtered || wants(name, selected);
            if expected.is_filtered && wanted {
                self.fanout.push_selected(*id, source.shared(), &mut wake);
            }
            if wanted {
                expected.items.push_back(number);
                expected.offered += 1;
            }
        }
        self.fanout.push(&mut source, &mut wake);
        assert!(wake.is_empty(), "nobody parked");
    }

    fn take(&mut self, id: u64, max_bytes: usize, completes: bool) {
        let expected = self.model.get_mut(&id).unwrap();
        let mut chunks = Vec::new();
        let batch: Batch = self.fanout.collect(id, max_bytes, &mut chunks);
        let got = numbers(&chunks);
        assert_eq!(got.len() as u64, batch.items());
        assert!(
            got.iter().eq(expected.items.iter().take(got.len())),
            "wrong items or order"
        );
        assert_eq!(
            got.is_empty(),
            expected.items.is_empty(),
            "all pending items are available"
        );
        expected.in_flight = got.len();
        if completes {
            self.fanout.taken(id, &batch);
            expected.sent.extend(expected.items.drain(..got.len()));
            expected.in_flight = 0;
        }
    }

    fn check(&self) {
        for progress in self.fanout.progress_snapshots() {
            let expected = &self.model[&progress.id];
            assert_eq!(progress.lag, expected.items.len());
            // A subscription may exceed the capacity by up to 4 history items, plus resent items.
            let max_lag = ITEMS + 4 + expected.returned;
            assert!(progress.lag <= max_lag, "lag exceeds the limit");
            let outstanding = expected.items.len() + expected.sent.len();
            assert_eq!(self.fanout.outstanding(progress.id), outstanding as u64);
        }
        let has_all = |one: &Expected| one.items.is_empty() && one.sent.is_empty();
        let confirmed = self.model.values().all(has_all);
        assert_eq!(self.fanout.is_confirmed(), confirmed);
        if self.model.values().all(|one| one.items.is_empty()) && !self.fanout.holds_first() {
            assert!(self.fanout.has_capacity());
        }
    }
}

proptest! {
    // Guarantees: S1
    #[test]
    fn every_subscription_gets_its_items_in_order_and_nothing_else(
        ops in proptest::collection::vec(op(), 1..200),
    ) {
        let capacity = Capacity { items: ITEMS, bytes: BYTES };
        let mut run = Run {
            fanout: Fanout::new(capacity, true),
            model: BTreeMap::new(),
            next: 0,
            pushed: Vec::new(),
            names: BTreeMap::new(),
        };
        for op in &ops {
            run.apply(op);
            run.check();
        }
    }
}
