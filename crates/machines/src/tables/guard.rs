//! Ends the program's code where it cannot go on reading a table.
//!
//! A table's methods return no errors of the disk, because a result must not depend on the member.
//! They unwind instead, without running the panic hook. The program can catch that, so each caller
//! also checks a mark afterwards.

use {
    super::Shelf,
    crate::Error,
    core::{cell::Cell, panic::AssertUnwindSafe},
    std::panic::{catch_unwind, resume_unwind},
};

const MAX_QUERY_ROWS: u64 = 100_000;
const MAX_QUERY_BYTES: u64 = 64 << 20;

thread_local! {
    /// The rows and bytes that the running query has read.
    static READ: Cell<Option<(u64, u64)>> = const { Cell::new(None) };
}

/// The payload of the unwinding, which is no panic.
pub(crate) struct Interrupted;

/// Rows could not be read, and the [`Shelf`] has the cause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lost;

impl Lost {
    pub(super) fn unwind(self) -> ! {
        let Self = self;
        resume_unwind(Box::new(Interrupted))
    }
}

/// Returns `None` if a table has interrupted `code`, whose changes are then incomplete.
pub(crate) fn catch_loss<T>(code: impl FnOnce() -> T) -> Option<T> {
    match catch_unwind(AssertUnwindSafe(code)) {
        Ok(result) => Some(result),
        Err(payload) if payload.is::<Interrupted>() => None,
        Err(payload) => resume_unwind(payload),
    }
}

const fn is_too_much((rows, bytes): (u64, u64)) -> bool {
    rows > MAX_QUERY_ROWS || bytes > MAX_QUERY_BYTES
}

/// Counts a row, if a query is running.
#[inline]
pub(super) fn count_read(row_bytes: usize) {
    if let Some((rows, bytes)) = READ.get() {
        let read = (rows + 1, bytes + row_bytes as u64);
        READ.set(Some(read));
        if is_too_much(read) {
            resume_unwind(Box::new(Interrupted));
        }
    }
}

/// Runs a query, which fails if it reads too much, or rows that are lost. `code` must not panic.
pub(crate) fn limit_reads<T>(
    shelf: &Shelf,
    code: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    READ.set(Some((0, 0)));
    let result = catch_loss(|| (code(), shelf.check()).0);
    if READ.take().is_some_and(is_too_much) {
        return Err(Error::Invalid(format!(
            "the query reads more than {MAX_QUERY_ROWS} rows or {} MiB of tables; ask for a page at a time",
            MAX_QUERY_BYTES >> 20
        )));
    }
    result.unwrap_or_else(|| Err(Error::Unavailable(crate::replica::DAMAGED.to_owned())))
}
