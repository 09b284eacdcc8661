//! [`Executed`]: a block's results, until the group has signed them.
//!
//! Anybody can send a query, so answers that differ between validators must stop nothing. A block
//! with queries therefore has a second header, its *fallback*, in which all answers are dropped.
//! Validators sign that one too if the first gets no quorum. Both are true, and lead to one state.

use {
    crate::{
        block::Block,
        certificate::{self, Header, Tree},
        envelope::Key,
        planted::{Plant, planted},
    },
    bytes::Bytes,
    std::sync::Arc,
};

#[derive(Debug)]
pub(crate) struct Executed {
    pub(crate) block: Arc<Block>,
    /// See [`Record::label_keys`](crate::message::Record::label_keys).
    pub(crate) label_keys: Vec<Bytes>,
    pub(crate) header: Header,
    pub(crate) results: Results,
    pub(super) fallback: Option<Results>,
    /// The state after the block, if that is a checkpoint.
    pub(crate) state: Option<Bytes>,
}

#[derive(Debug)]
pub(crate) struct Results {
    /// The key and the encoded outcomes of each executed envelope.
    pub(crate) outcomes: Vec<(Key, Bytes)>,
    pub(crate) tree: Tree,
}

/// How a certified header compares with the replica's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agreement {
    Full,
    ExceptQueries,
    Diverged,
}

impl Results {
    pub(super) fn new(outcomes: Vec<(Key, Bytes)>) -> Self {
        let leaves = outcomes.iter();
        let leaves = leaves.map(|((_, id), it)| certificate::leaf(id, it));
        Self {
            tree: Tree::new(leaves.collect()),
            outcomes,
        }
    }
}

impl Executed {
    pub(crate) fn fallback_header(&self) -> Option<Header> {
        let results = self.fallback.as_ref()?.tree.root();
        Some(Header {
            results,
            ..self.header
        })
    }

    /// Keeps the results that `certified` proves, if the replica has them.
    pub(super) fn adopt(&mut self, certified: &Header) -> Agreement {
        if self.header == *certified || planted(Plant::IgnoresDivergence) {
            return Agreement::Full;
        }
        // `inputs` covers the fallback's root, and with it the results of all commands.
        let rest = Header {
            results: self.header.results,
            ..*certified
        };
        let is_tolerated = rest == self.header && !planted(Plant::HaltsOnQueries);
        let Some(fallback) = self.fallback.take().filter(|_| is_tolerated) else {
            return Agreement::Diverged;
        };
        let proven = Some(fallback).filter(|it| it.tree.root() == certified.results);
        self.results = proven.unwrap_or_else(|| Results::new(Vec::new()));
        Agreement::ExceptQueries
    }
}
