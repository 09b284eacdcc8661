//! The reader of the outputs, which follows the topic, or else the members' latest outputs.

use {
    super::{
        Promise,
        member::{Happening, Process},
        report::{Broken, Checked},
        world::World,
    },
    crate::{Output, Position, Succession},
};

impl World<'_> {
    pub(super) fn has_read_all(&self) -> bool {
        self.reader.count() == self.oracle.outputs()
    }

    /// Asks a random member for outputs, if there is no topic.
    pub(super) fn poll_outputs(&mut self) {
        if !self.habits.has_topic && !self.has_read_all() {
            let (node, delay) = (self.random.index(self.members.len()), self.latency());
            self.tell(node, delay, Happening::ReadOutputs);
        }
    }

    pub(super) fn read_tail(&mut self, process: &Process) -> Checked {
        let count = self.reader.count();
        // Unlike the library's reader, this one may have got further since it asked.
        let page = process.replica.outputs(count).ok();
        let Some(page) = page.filter(|page| page.start.count() >= count) else {
            return Ok(());
        };
        if !self.reader.meets(&page.start) {
            if !self.oracle.exceeds_tail(count) {
                return Err(self.gap(page.start));
            }
            self.reader = page.start;
        }
        let mut outputs = page.outputs.iter();
        outputs.try_for_each(|output| self.take_output(output, 0))
    }

    pub(super) fn read_item(&mut self, output: &Output, offset: u64) -> Checked {
        match self.reader.succession(&output.link, offset) {
            Succession::Follows => self.take_output(output, offset + 1),
            Succession::Seen => Ok(()),
            Succession::Gap => Err(self.gap(Position::before(&output.link, offset))),
        }
    }

    fn take_output(&mut self, output: &Output, offset: u64) -> Checked {
        self.oracle.check_output(self.reader.count(), output)?;
        self.reader.advance(&output.link, offset);
        self.report.outputs += 1;
        Ok(())
    }

    fn gap(&self, next: Position) -> Broken {
        let facts = format!("the reader at {} has a gap before {next}", self.reader);
        Broken(Promise::Outputs, facts)
    }
}
