//! [`Named`]: the outputs that wait for the topics which all shards of a machine share.
//!
//! Each name has a hash chain of its own. Its topic remembers each shard's last link, so a new
//! leader continues from there.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    crate::{
        Encoded, Error, Link, Output, Types,
        history::Unsent,
        outputs::{Outbox, Payload},
        planted,
    },
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

const MAX_NAMES: usize = 16;
const MAX_NAME_BYTES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyed {
    /// At most 255 bytes of UTF-8.
    pub key: Bytes,
    pub output: Encoded,
}

impl Payload for Keyed {
    fn size(&self) -> usize {
        self.key.len() + self.output.size()
    }
}

/// The latest output of one name, and the number of those that wait for the topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    pub last: Link,
    pub waiting: u64,
}

/// The outputs that a topic lacks.
#[derive(Clone, Debug)]
pub struct NamedPage {
    pub outputs: Vec<Output<Keyed>>,
    /// The versions in which the outputs are encoded.
    pub types: Vec<Types>,
    /// Whether this replica lacks the topic's link. The replica lags, or one side has gone back.
    pub is_mismatch: bool,
    /// The last output that the topic has, or can no longer get.
    pub after: Link,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Chain {
    /// The latest output that has been removed.
    published: Link,
    outbox: Outbox<Keyed>,
}

impl Default for Chain {
    fn default() -> Self {
        Self {
            published: Link::default(),
            outbox: Outbox::lossless_after(Link::default()),
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Named(BTreeMap<String, Chain>);

/// Checks a machine's `OUTPUTS`.
pub(crate) fn check_names(names: &[&str]) -> Result<(), Error> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    let is_valid = |name: &&str| {
        (1..=MAX_NAME_BYTES).contains(&name.len())
            && name.bytes().all(is_allowed)
            && *name != "outputs"
    };
    let is_repeated = (0..names.len()).any(|nth| names[..nth].contains(&names[nth]));
    if names.len() <= MAX_NAMES && names.iter().all(is_valid) && !is_repeated {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "`OUTPUTS` takes up to {MAX_NAMES} different names other than \"outputs\", each of 1 to \
         {MAX_NAME_BYTES} lower-case ASCII letters, digits, `-` and `_`, but is {names:?}"
    )))
}

impl Named {
    pub(crate) fn is_full(&self) -> bool {
        self.0.values().any(|chain| chain.outbox.is_full())
    }

    pub(crate) fn backlogs(&self, unsent: &Unsent) -> BTreeMap<String, Backlog> {
        let backlog = |name, Chain { outbox, .. }: &Chain| Backlog {
            last: outbox.last(),
            waiting: outbox.waiting() as u64 + unsent.waiting(name),
        };
        let chains = self.0.iter();
        chains
            .map(|(name, chain)| (name.clone(), backlog(name, chain)))
            .collect()
    }

    pub(crate) fn outbox(&mut self, name: &str) -> &mut Outbox<Keyed> {
        &mut self.0.entry(name.to_owned()).or_default().outbox
    }

    /// Removes the outputs up to `link`, unless that is of another history. `removed` gets each,
    /// after the link before it.
    pub(crate) fn remove_upto(
        &mut self,
        name: &str,
        link: Link,
        mut removed: impl FnMut(Link, &Output<Keyed>),
    ) {
        if let Some(chain) = self.0.get_mut(name)
            && chain.outbox.has(&link)
        {
            let count = link.count + u64::from(planted("drops-unpublished-outputs"));
            while let Some(output) = chain.outbox.pop_upto(count) {
                removed(
                    core::mem::replace(&mut chain.published, output.link),
                    &output,
                );
            }
            chain.published = link;
        }
    }

    /// Returns the outputs for a topic whose last link from this shard is `last`.
    pub(crate) fn page(&self, name: &str, last: Link, versions: &[Types]) -> NamedPage {
        let empty = Chain::default();
        let Chain { published, outbox } = self.0.get(name).unwrap_or(&empty);
        let is_mismatch = *published != last && !outbox.has(&last);
        let after = if is_mismatch {
            outbox.last_seen(&last).unwrap_or(*published)
        } else {
            last
        };
        NamedPage::new(outbox.page(after.count).1, versions, is_mismatch, after)
    }
}

impl NamedPage {
    pub(crate) fn new(
        outputs: Vec<Output<Keyed>>,
        versions: &[Types],
        is_mismatch: bool,
        after: Link,
    ) -> Self {
        let is_used = |types: &&Types| {
            let mut values = outputs.iter().map(|output| &output.value.output);
            values.any(|value| value.types == types.id())
        };
        Self {
            types: versions.iter().filter(is_used).cloned().collect(),
            outputs,
            is_mismatch,
            after,
        }
    }
}
