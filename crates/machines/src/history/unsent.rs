//! [`Unsent`]: the outputs that a restore has replayed, and that the restored topics lack.
//!
//! The replayed entries say that those outputs have been stored. They must still leave their outbox,
//! because a full outbox would refuse commands that have run.

use {
    crate::{
        Keyed, Link, Output,
        outputs::take_page,
        schedule::{decode_row, encode_row},
        tables::{Rows, encode_key},
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The link that a topic has, and the last one that waits here.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Span {
    stored: Link,
    last: Link,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Unsent {
    /// By their name, which is empty for a shard's own outputs, and their number.
    #[serde(skip)]
    pub(crate) rows: Rows,
    spans: BTreeMap<String, Span>,
}

fn key(name: &str, count: u64) -> Vec<u8> {
    encode_key(&(name.to_owned(), count))
}

impl Unsent {
    /// Adds an output that has left its outbox, after the one with the link `before`.
    pub(crate) fn push(&mut self, name: &str, before: Link, output: &Output<Keyed>) {
        let (stored, last) = (before, output.link);
        let span = self.spans.entry(name.to_owned());
        span.or_insert(Span { stored, last }).last = last;
        (self.rows).put(&key(name, last.count), None, Some(&encode_row(output)));
    }

    pub(crate) fn waiting(&self, name: &str) -> u64 {
        let span = self.spans.get(name);
        span.map_or(0, |span| span.last.count - span.stored.count)
    }

    fn get(&self, name: &str, count: u64) -> Option<Output<Keyed>> {
        let mut buffer = Vec::new();
        self.rows
            .get(&key(name, count), &mut buffer)
            .map(decode_row)
    }

    /// Returns whether outputs wait here after `link`.
    pub(crate) fn continues(&self, name: &str, link: Link) -> bool {
        self.spans.get(name).is_some_and(|span| {
            let is_known = || {
                self.get(name, link.count)
                    .is_some_and(|own| own.link == link)
            };
            link.count < span.last.count && (link == span.stored || is_known())
        })
    }

    /// Returns the first outputs after the first `count` that the topic is not known to have.
    pub(crate) fn page(&self, name: &str, count: u64) -> Vec<Output<Keyed>> {
        let Some(span) = self.spans.get(name) else {
            return Vec::new();
        };
        let counts = count.max(span.stored.count).saturating_add(1)..=span.last.count;
        take_page(counts.map_while(|count| self.get(name, count)))
    }

    /// Notes that the topic has the first `count` outputs.
    pub(crate) fn remove_upto(&mut self, name: &str, count: u64) {
        let Some(span) = self
            .spans
            .get(name)
            .filter(|span| span.stored.count < count)
        else {
            return;
        };
        let last = span.last;
        if let Some(output) = self.get(name, count).filter(|_| count < last.count) {
            let stored = output.link;
            self.spans.insert(name.to_owned(), Span { stored, last });
            return;
        }
        self.spans.remove(name);
        if self.spans.is_empty() {
            self.rows.take();
        }
    }
}
