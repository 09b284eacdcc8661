//! A machine's outputs: the replicated [`Outbox`], and a reader's [`Position`].
//!
//! The outputs form a hash chain, which includes the era of each. A reader therefore notices any
//! output that does not follow its position, whether outputs were dropped, or the group or its topic
//! went back to an earlier state. After such a gap, the outputs' times tell where the reader continues.

use {
    crate::{Types, entry::Encoded, fingerprint::mix, planted},
    core::{fmt, str::FromStr},
    serde::{Deserialize, Serialize},
    std::collections::VecDeque,
};

/// The outbox is full at this many outputs or bytes. A topic remembers more ids than this.
pub(crate) const MAX_OUTPUTS: usize = 16_384;
pub(crate) const MAX_BYTES: usize = 16 << 20;
/// A page ends before it exceeds either of these, but has at least one output. It fits a topic's batch.
const PAGE_OUTPUTS: usize = 1_024;
const PAGE_BYTES: usize = 1 << 20;

/// The place of an output in the chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The number of outputs up to and including this one.
    pub count: u64,
    /// The hash of the chain before this output.
    pub previous: u64,
    /// The hash of the chain with this output.
    pub hash: u64,
    /// The time of the output's command, in Unix milliseconds. It never decreases within one history.
    pub time_ms: u64,
}

/// Ends the text of a position whose gap has been reported.
const GAP_SUFFIX: &str = "-gap";

fn parse_numbers(text: &str) -> Option<[u64; 4]> {
    let numbers = text.split('-');
    let numbers: Option<Vec<_>> = numbers
        .map(|number| u64::from_str_radix(number, 16).ok())
        .collect();
    numbers?.try_into().ok()
}

impl Link {
    /// Reverses `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let [count, previous, hash, time_ms] = parse_numbers(text)?;
        Some(Self {
            count,
            previous,
            hash,
            time_ms,
        })
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:x}-{:x}-{:x}-{:x}",
            self.count, self.previous, self.hash, self.time_ms
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the type is hidden")]
pub struct Output<V = Encoded> {
    pub link: Link,
    pub value: V,
}

/// What an [`Outbox`] holds.
pub(crate) trait Payload: Clone {
    /// Returns the number of bytes that count towards the limits.
    fn size(&self) -> usize;
}

impl Payload for Encoded {
    fn size(&self) -> usize {
        self.bytes.len()
    }
}

/// Returns as many of the first outputs as a page has.
pub(crate) fn take_page<V: Payload>(outputs: impl Iterator<Item = Output<V>>) -> Vec<Output<V>> {
    let mut bytes = 0;
    let numbered = outputs.take(PAGE_OUTPUTS).enumerate();
    let page = numbered.take_while(|(nth, output)| {
        bytes += output.value.size();
        *nth == 0 || bytes <= PAGE_BYTES
    });
    page.map(|(_, output)| output).collect()
}

/// Consecutive outputs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Page {
    /// The position before the first output.
    pub start: Position,
    /// The outputs.
    pub outputs: Vec<Output>,
    /// The versions in which the outputs are encoded.
    pub types: Vec<Types>,
}

/// How far a reader has read a machine's outputs. The default is before the first output.
///
/// To resume after a restart, store the position together with the effects of the outputs, through
/// serde or as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Position {
    count: u64,
    hash: u64,
    /// The topic's next offset, or 0 if the position is not from a topic. After a gap, the offset
    /// at which the reader noticed the gap.
    offset: u64,
    /// The latest time of any output so far.
    time_ms: u64,
    /// Whether a gap has been reported since the last output.
    is_after_gap: bool,
}

/// How an output relates to a reader's position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Succession {
    /// The output is the next one.
    Follows,
    /// The reader has already got the output.
    Seen,
    /// The output is of another history, or others are missing before it.
    Gap,
}

#[doc(hidden)]
impl Position {
    /// Returns the position before the output `link`, which is at this offset of a topic, or at 0.
    pub const fn before(link: &Link, offset: u64) -> Self {
        Self {
            count: link.count.saturating_sub(1),
            hash: link.previous,
            ..Self::after(link, offset)
        }
    }

    /// Returns the position after the output `link`, from which a topic continues at `offset`.
    pub const fn after(link: &Link, offset: u64) -> Self {
        Self {
            count: link.count,
            hash: link.hash,
            offset,
            time_ms: link.time_ms,
            is_after_gap: false,
        }
    }

    /// Moves past the output `link`. The time never decreases, so that no later gap repeats outputs.
    pub fn advance(&mut self, link: &Link, offset: u64) {
        *self = Self {
            time_ms: self.time_ms.max(link.time_ms),
            ..Self::after(link, offset)
        };
    }

    pub const fn count(&self) -> u64 {
        self.count
    }

    pub const fn offset(&self) -> u64 {
        self.offset
    }

    pub const fn time_ms(&self) -> u64 {
        self.time_ms
    }

    pub const fn is_after_gap(&self) -> bool {
        self.is_after_gap
    }

    /// Returns the position after a gap that was noticed at `offset`. The reader must go back, because
    /// another history may have outputs before that offset.
    #[must_use]
    pub const fn after_gap(self, offset: u64) -> Self {
        Self {
            offset,
            is_after_gap: true,
            ..self
        }
    }

    /// Returns whether both positions are after the same output.
    pub fn meets(&self, other: &Self) -> bool {
        self.count == other.count && (self.hash == other.hash || planted("counts-outputs"))
            || planted("hides-gaps")
    }

    /// Classifies the output at `offset`. Without a topic, that is the number of earlier outputs.
    pub fn succession(&self, next: &Link, offset: u64) -> Succession {
        if self.is_after_gap {
            // These bounds limit what a reader skips if the new history's clock is behind. The count
            // covers the outputs that a leader stores again after the topic has lost them.
            let may_be_seen = offset < self.offset || next.count <= self.count;
            if may_be_seen && (next.time_ms <= self.time_ms || planted("skips-new-history")) {
                Succession::Seen
            } else {
                Succession::Follows
            }
        } else if self.meets(&Self::before(next, 0)) {
            Succession::Follows
        } else if self.offset == 0 && next.count < self.count || self.meets(&Self::after(next, 0)) {
            Succession::Seen
        } else {
            Succession::Gap
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            count,
            hash,
            offset,
            time_ms,
            is_after_gap,
        } = *self;
        let suffix = if is_after_gap { GAP_SUFFIX } else { "" };
        write!(f, "{count:x}-{hash:x}-{offset:x}-{time_ms:x}{suffix}")
    }
}

/// A text is not a [`Position`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected the position of a machine's output, such as 2a-9c1f03b7d2e84a60-2a-1a2d6f0c3b8")]
#[non_exhaustive]
pub struct InvalidPosition;

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let text = text.trim().to_ascii_lowercase();
        let before_gap = text.strip_suffix(GAP_SUFFIX);
        let [count, hash, offset, time_ms] =
            parse_numbers(before_gap.unwrap_or(&text)).ok_or(InvalidPosition)?;
        Ok(Self {
            count,
            hash,
            offset,
            time_ms,
            is_after_gap: before_gap.is_some(),
        })
    }
}

/// The outputs that a topic has not stored yet or, without a topic, the latest ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outbox<V = Encoded> {
    pub(crate) is_for_topic: bool,
    /// The latest output, which may have been removed.
    last: Link,
    outputs: VecDeque<Output<V>>,
    bytes: usize,
}

impl<V> Default for Outbox<V> {
    fn default() -> Self {
        Self {
            is_for_topic: false,
            last: Link::default(),
            outputs: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<V: Payload> Outbox<V> {
    /// Converts the values, which must keep their sizes.
    pub(crate) fn map<W>(self, convert: impl Fn(V) -> W) -> Outbox<W> {
        let outputs = self.outputs.into_iter().map(|Output { link, value }| {
            let value = convert(value);
            Output { link, value }
        });
        Outbox {
            is_for_topic: self.is_for_topic,
            last: self.last,
            outputs: outputs.collect(),
            bytes: self.bytes,
        }
    }

    /// Returns an empty outbox that continues a chain, and drops nothing by itself.
    pub(crate) fn lossless_after(last: Link) -> Self {
        Self {
            is_for_topic: true,
            last,
            ..Self::default()
        }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) const fn last(&self) -> Link {
        self.last
    }

    /// Returns the last output here that a receiver at `received`, a link of another history, has
    /// seen. An output that is no later than `received` is from before the two histories parted.
    pub(crate) fn last_seen(&self, received: &Link) -> Option<Link> {
        let links = self.outputs.iter().map(|output| output.link);
        let seen = links.take_while(|link| {
            link.count <= received.count
                && link.time_ms <= received.time_ms
                && !planted("repeats-seen-messages")
        });
        seen.last()
    }

    pub(crate) fn has(&self, link: &Link) -> bool {
        let found = self
            .outputs
            .binary_search_by_key(&link.count, |output| output.link.count);
        found.is_ok_and(|nth| self.outputs[nth].link == *link)
    }

    pub(crate) const fn count(&self) -> u64 {
        self.last.count
    }

    pub(crate) fn waiting(&self) -> usize {
        self.outputs.len()
    }

    /// Returns whether commands must be refused, because their outputs could not be kept.
    pub(crate) fn is_full(&self) -> bool {
        self.is_for_topic && (self.outputs.len() >= MAX_OUTPUTS || self.bytes >= MAX_BYTES)
    }

    pub(crate) fn push(&mut self, value: V, fingerprint: u64, era: u64, time_ms: u64) -> Link {
        self.last = Link {
            count: self.last.count + 1,
            previous: self.last.hash,
            hash: mix(mix(self.last.hash, era), fingerprint),
            time_ms,
        };
        self.bytes += value.size();
        self.outputs.push_back(Output {
            link: self.last,
            value,
        });
        while !self.is_for_topic && (self.outputs.len() > MAX_OUTPUTS || self.bytes > MAX_BYTES) {
            self.remove_upto(self.outputs[0].link.count);
        }
        self.last
    }

    /// Removes the oldest output, if that is among the first `count` of all time.
    pub(crate) fn pop_upto(&mut self, count: u64) -> Option<Output<V>> {
        let first = self.outputs.pop_front_if(|first| first.link.count <= count);
        first.inspect(|first| self.bytes -= first.value.size())
    }

    pub(crate) fn remove_upto(&mut self, count: u64) {
        while self.pop_upto(count).is_some() {}
    }

    /// Returns the outputs after the first `count`, or from the oldest that remains, with the
    /// position before them.
    pub(crate) fn page(&self, count: u64) -> (Position, Vec<Output<V>>) {
        let skipped = self
            .outputs
            .partition_point(|output| output.link.count <= count);
        let outputs = take_page(self.outputs.range(skipped..).cloned());
        let start = outputs
            .first()
            .map_or(Position::after(&self.last, 0), |first| {
                Position::before(&first.link, 0)
            });
        (start, outputs)
    }
}
