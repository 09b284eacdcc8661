//! Reads a shard's history, for clients and for the server's backups.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        host::Host,
        service::POLL,
    },
    crate::machines::{
        Error, Since, Types,
        wire::{Answer, Reading},
    },
    core::sync::atomic::Ordering,
    mosaik_groups::Consistency,
    mosaik_machines::Step,
    mosaik_peers::{dynamic::Value, util::impl_debug},
    mosaik_primitives::{Digest, shape::Node},
    std::collections::BTreeSet,
    tokio::time::timeout,
};

fn check_variant(versions: &[Types], name: &str) -> Result<(), Error> {
    let variants = versions
        .iter()
        .flat_map(|types| match types.command().nodes().first() {
            Some(Node::Enum(variants)) => &variants[..],
            _ => &[],
        });
    let names: BTreeSet<&str> = variants.map(|variant| &*variant.name).collect();
    let why = || {
        Error::Invalid(format!(
            "the machine's commands have no such variant, only {names:?}"
        ))
    };
    names.contains(name).ok_or_else(why)
}

impl Host {
    pub(super) async fn history(
        &self,
        Reading {
            since,
            sender,
            variant,
            waits,
        }: Reading,
        closing: impl Future<Output = ()>,
    ) -> Result<Answer, Error> {
        if let Some(name) = &variant {
            check_variant(&self.status.borrow().versions, name)?;
        }
        let mut progress = self.group.shared().progress.subscribe();
        let is_at_end = |since| matches!(since, Since::Cursor(own) if own.index() == self.index.load(Ordering::Relaxed));
        if waits && is_at_end(since) {
            tokio::select! {
                _ = timeout(POLL, progress.changed()) => {}
                () = closing => {}
            }
        }
        // A lagging replica would mistake the reader's cursor for one from before a restore.
        let asked = self.ask(ReplicaQuery::History(since, sender), Consistency::Strong);
        let ReplicaAnswer::History(mut page) = asked.await? else {
            unreachable!("the question is for the history");
        };
        let mut versions = self.status.borrow().versions.clone();
        if let Some(name) = &variant {
            page.commands.retain(|past| {
                let types = versions.iter().find(|types| types.id() == past.types);
                let command = types.map(|types| types.command().decode(&past.command));
                matches!(command, Some(Ok(Value::Variant(own, _))) if own == *name)
            });
        }
        versions.retain(|types| page.commands.iter().any(|past| past.types == types.id()));
        Ok(Answer::History(page, versions))
    }
}

/// The entries of one shard, for the server that uploads them.
#[derive(Clone)]
pub struct Source(pub(super) Host);

impl_debug! { Source { .. } }

impl Source {
    /// Returns the name of the shard's group.
    pub fn label(&self) -> String {
        self.0.group.config().subject().name
    }

    /// Returns the shard's group and its lineage, while this member leads and keeps a history.
    pub fn led(&self) -> Option<(Digest, Digest)> {
        let host = &self.0;
        host.leads().filter(|_| {
            host.online().is_ok() && host.retention().is_some_and(|kept| kept.bytes > 0)
        })?;
        Some((*host.group.id(), host.lineage()?))
    }

    /// Returns whether the member has stopped for good.
    pub fn has_ended(&self) -> bool {
        self.0.group.shared().has_ended()
    }

    /// Returns the index of the latest entry.
    pub fn index(&self) -> u64 {
        self.0.index.load(Ordering::Relaxed)
    }

    /// Returns about `max_bytes` of the entries from `first` on, or from the oldest that remains.
    pub async fn steps(&self, first: u64, max_bytes: usize) -> Result<Vec<Step>, Error> {
        let question = ReplicaQuery::Steps(first, max_bytes);
        match self.0.ask(question, Consistency::Weak).await? {
            ReplicaAnswer::Steps(steps) => Ok(steps),
            _ => unreachable!("the question is for steps"),
        }
    }
}
