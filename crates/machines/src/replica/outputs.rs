//! Offers a replica's outputs to their topics and readers, and forgets those that a topic has.

use {
    super::Replica,
    crate::{Error, Keyed, Link, NamedPage, Output, Page, Position, planted},
    bytes::Bytes,
};

/// The name under which a shard's own outputs wait after a restore.
pub(super) const OWN: &str = "";

impl Replica {
    pub(super) fn note_stored(&mut self, count: u64) {
        let (is_replayed, ledger) = (self.is_replayed(), &mut self.ledger);
        let count = count + u64::from(planted("drops-unstored-outputs"));
        if !is_replayed {
            ledger.unsent.remove_upto(OWN, count);
        }
        while let Some(Output { link, value }) = ledger.outbox.pop_upto(count) {
            if is_replayed {
                // Only the number of the earlier output is used.
                let before = Link {
                    count: link.count - 1,
                    ..link
                };
                let (key, output) = (Bytes::new(), value);
                let value = Keyed { key, output };
                ledger.unsent.push(OWN, before, &Output { link, value });
            }
        }
    }

    pub(super) fn note_published(&mut self, name: &str, link: Link) {
        let (is_replayed, ledger) = (self.is_replayed(), &mut self.ledger);
        if !is_replayed {
            ledger.unsent.remove_upto(name, link.count);
        }
        ledger.named.remove_upto(name, link, |before, output| {
            if is_replayed {
                ledger.unsent.push(name, before, output);
            }
        });
    }

    /// Returns the outputs of this name for a topic whose last link from this shard is `last`.
    pub fn named_outputs(&self, name: &str, last: Link) -> Result<NamedPage, Error> {
        self.serving()?;
        let (ledger, versions) = (&self.ledger, self.ledger.versions.all());
        Self::reading(|| {
            let unsent = &ledger.unsent;
            if unsent.continues(name, last) {
                return NamedPage::new(unsent.page(name, last.count), versions, false, last);
            }
            ledger.named.page(name, last, versions)
        })
    }

    /// Returns the outputs after the first `count`, or from the oldest that this replica has.
    pub fn outputs(&self, count: u64) -> Result<Page, Error> {
        self.serving()?;
        let unsent = Self::reading(|| self.ledger.unsent.page(OWN, count))?;
        let (start, outputs) = match unsent.first() {
            Some(first) => {
                let own = |Output { link, value }: &Output<Keyed>| Output {
                    link: *link,
                    value: value.output.clone(),
                };
                let start = Position::before(&first.link, 0);
                (start, unsent.iter().map(own).collect())
            }
            None => self.ledger.outbox.page(count),
        };
        let mut types = self.ledger.versions.all().to_vec();
        types.retain(|types| {
            outputs
                .iter()
                .any(|output| output.value.types == types.id())
        });
        Ok(Page {
            start,
            outputs,
            types,
        })
    }
}
