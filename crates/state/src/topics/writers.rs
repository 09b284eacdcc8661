//! A topic that the shards of one machine feed, each with a chain of outputs.
//!
//! The topic remembers each writer's last link for ever, and stores only a batch that follows it.
//! Ids would not do, because they expire, and a shard can be down for any time.

use {
    super::{
        Appended, Operation, Outcome, Refusal, Settings, State, WhenFull, Whole, publishing::Source,
    },
    crate::{cluster::MAX_SHARDS, collections::planted::planted},
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The place of an item in its writer's chain, which the topic only compares. A chain starts at
/// zeros.
pub type Link = [u64; 4];

/// The last link of each writer.
pub(super) type Writers = BTreeMap<u32, Link>;

/// The place of a batch in its writer's chain.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Span {
    pub writer: u32,
    /// The link that the batch follows.
    pub after: Link,
    /// The link of the batch's last item, or `after` if the batch is empty.
    pub last: Link,
}

impl State {
    pub(super) fn is_fed(&self) -> bool {
        !self.writers.is_empty()
    }

    /// Refuses the items of other publishers once a machine feeds the topic.
    pub(super) fn check_publisher(&self, operation: &Operation) -> Result<(), Refusal> {
        let is_foreign = matches!(
            operation,
            Operation::Publish(_) | Operation::Append(..) | Operation::Outputs(..)
        );
        if is_foreign && self.is_fed() && !planted("mixes-outputs") {
            return Err(Refusal::NotAllowed(
                "the topic has a machine's outputs, and takes no other items. Send commands to the machine instead".to_owned(),
            ));
        }
        Ok(())
    }

    /// Gives the topic to a machine. A worker may have created the topic with limits that would
    /// lose outputs, so all limits are stated, and only `Configure` changes them from here on.
    fn take_over(&mut self) -> Result<(), Refusal> {
        if self.bytes() > 0 {
            return Err(Refusal::invalid(
                "the topic has items that are not the machine's. Drop the topic, or give the outputs another name",
            ));
        }
        let defaults = Settings::default();
        self.settings.max_bytes = Some(defaults.max_bytes());
        self.settings.max_age_ms = Some(defaults.max_age_ms());
        self.settings.when_full = Some(WhenFull::Refuse);
        self.spared_from = Some(self.end.offset);
        // Only the saved form with timed ids has room for the writers.
        self.keep_ids();
        Ok(())
    }

    pub(super) fn feed(
        &mut self,
        drafts: &Bytes,
        span: Span,
        out: &mut Vec<Appended>,
    ) -> Result<Outcome, Refusal> {
        if span.writer >= MAX_SHARDS {
            return Err(Refusal::invalid("malformed batch"));
        }
        if !self.is_fed() {
            self.take_over()?;
        }
        let last = *self.writers.entry(span.writer).or_default();
        if last != span.after && !planted("follows-any-link") {
            return Ok(Outcome::OtherLink(last));
        }
        let whole = Source::Machine(Whole { expected_end: None });
        let outcome = self.publish(drafts, whole, out)?;
        if matches!(outcome, Outcome::Published(_, None)) {
            self.writers.insert(span.writer, span.last);
        }
        Ok(outcome)
    }
}
