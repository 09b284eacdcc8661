//! A model of the topics of named outputs, and of the leader's task that publishes to them.

use {
    super::{
        Promise,
        member::Happening,
        report::{Broken, Checked},
        world::World,
    },
    crate::Entry,
};

impl World<'_> {
    /// Lets each member that takes itself for the leader publish one page of each name.
    pub(super) fn publish_named(&mut self) -> Checked {
        for node in 0..self.members.len() {
            let Some(process) = self.process(node).filter(|found| found.online().is_some()) else {
                continue;
            };
            let (Some(era), named) = (process.era, process.status.named.clone()) else {
                continue;
            };
            for (name, _) in named.iter().filter(|(_, backlog)| backlog.waiting > 0) {
                self.publish_page(node, era, name)?;
            }
        }
        Ok(())
    }

    fn publish_page(&mut self, node: usize, era: u64, name: &str) -> Checked {
        let broken = |why: &str| Broken(Promise::Outputs, format!("in {name:?}, {why}"));
        let replica = &self.process(node).expect("the member runs").replica;
        let mut last = self.named.get(name).copied().unwrap_or_default();
        let page = replica.named_outputs(name, last);
        let page = page.map_err(|why| broken(&why.to_string()))?;
        if page.is_mismatch {
            // The library confirms a mismatch with a strong read.
            let lags = replica.index() < self.oracle.entries();
            return lags.ok_or_else(|| broken("the outputs do not continue the topic"));
        }
        for output in &page.outputs {
            self.oracle.check_named(name, last.count, output)?;
            last = output.link;
            self.report.outputs += 1;
        }
        self.named.insert(name.to_owned(), last);
        // The topic's answer may be lost.
        if let Some(delay) = self.transit() {
            let (name, link) = (name.to_owned(), last);
            let entry = Entry::Published { era, name, link };
            self.tell(node, delay, Happening::Propose(entry.encode()));
        }
        Ok(())
    }

    pub(super) fn has_published_all(&self) -> bool {
        let mut names = self.oracle.named.iter();
        names.all(|(name, outputs)| {
            let last = self.named.get(*name);
            last.is_some_and(|last| last.count == outputs.len() as u64)
        })
    }
}
