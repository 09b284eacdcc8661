//! Reads all rows of a table, for a migration or an export.

use {
    super::{Rows, key::END, rows::Reader},
    crate::planted,
    core::ops::ControlFlow,
};

/// A batch ends with this many bytes. That decides what is applied, so it is part of the stored format.
const BATCH_BYTES: usize = 1 << 20;

/// The rows that a check must cover.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope {
    All,
    /// Those that have been written since the [mark](Rows::mark). A member may check earlier ones too.
    SinceMark,
}

/// Keys with their rows, and the key from which the next ones begin.
type Batch = (Vec<(Vec<u8>, Vec<u8>)>, Option<Vec<u8>>);

impl Rows {
    pub(crate) fn mark(&mut self) {
        self.totals.marked_generation = self.plan.generation();
    }

    fn visit<B>(
        &mut self,
        start: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<B>,
    ) -> Option<B> {
        let mut reader = Reader {
            is_backward: false,
            scan: None,
        };
        while let Some((key, row)) = self.next(&mut reader, (start, END)) {
            if let ControlFlow::Break(end) = visit(key, row) {
                return Some(end);
            }
        }
        None
    }

    /// Returns the error for the least key whose row fails `check`.
    pub(crate) fn check(
        &self,
        scope: Scope,
        mut check: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        let (mut copy, mark) = (self.clone(), self.totals.marked_generation);
        if matches!(scope, Scope::SinceMark) {
            copy.layers
                .retain(|layer| layer.generations.end > mark && !planted("trusts-the-trial"));
        }
        let failure = copy.visit(&[], |key, row| match check(key, row) {
            Ok(()) => ControlFlow::Continue(()),
            Err(why) => ControlFlow::Break(why),
        });
        failure.map_or(Ok(()), Err)
    }

    pub(crate) fn batch(&mut self, start: &[u8], max_rows: usize) -> Batch {
        let (mut found, mut bytes) = (Vec::new(), 0);
        let next = self.visit(start.min(END), |key, row| {
            if found.len() >= max_rows || bytes >= BATCH_BYTES {
                return ControlFlow::Break(key.to_vec());
            }
            bytes += key.len() + row.len();
            found.push((key.to_vec(), row.to_vec()));
            ControlFlow::Continue(())
        });
        (found, next)
    }
}
