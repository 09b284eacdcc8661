//! Merges two diverged copies of a collection by replaying the losing side's writes (ADR 13).
//!
//! The losing side rewrites each command to expect the values that it replaced, which
//! the [`Journal`] records. The winning side applies this *carried* command like any other, and
//! adds a [`Report`] if the values differ. Each kind of collection has its own [`Rules`].
//!
//! The consensus layer selects the commands to transfer, and delivers each of them once.

mod expiry;
mod journal;
mod keyed;
mod lease;
mod list;
mod queue;
mod reports;
mod rewrite;
mod single;
#[cfg(test)]
mod tests;

use {
    super::{
        Cx, Fingerprint, Item, Notes, Raw, State,
        snapshot::{Command, Content},
    },
    serde::{Deserialize, Serialize},
};
pub use {
    journal::{Findings, Journal},
    reports::{Report, Reports},
    rewrite::Rewriter,
};

/// Merge metadata appended to a command from the losing side.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Trailer {
    /// Whether the write was unconditional. Such a write is not reported as a conflict if the
    /// winning side already has the value that it wrote.
    is_blind: bool,
    /// The items that the command replaced or removed on the losing side. Used to find conflicts.
    found: Vec<Item>,
    /// The remaining TTLs, on the losing side, of the entries that the command uses. Serde
    /// skips this list: it is encoded separately after the other fields, and omitted if empty.
    #[serde(skip)]
    ttls: Vec<expiry::Ttl>,
}

/// How the winning side of a merge handles an operation from the losing side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// Apply the operation normally. Any condition that it needs is already part of it.
    Plain,
    /// Apply the operation with [`Rules::apply_guarded`], which first compares the winning
    /// side's items with those that the operation found on the losing side.
    Guarded,
    /// Report it as a conflict without applying it.
    Displaced,
}

/// An operation from the losing side of a merge, rewritten for the winning side.
pub struct Carried<O> {
    form: Form,
    operation: O,
    /// The schema of the operation's values, if it differs from that of the original command.
    schema: Option<Fingerprint>,
    trailer: Trailer,
}

impl<O> Carried<O> {
    fn new(form: Form, operation: O) -> Self {
        Self {
            form,
            operation,
            schema: None,
            trailer: Trailer::default(),
        }
    }

    const fn blind(mut self, is_blind: bool) -> Self {
        self.trailer.is_blind = is_blind;
        self
    }

    fn finding(mut self, found: &[Item]) -> Self {
        self.trailer.found = found.to_vec();
        self
    }
}

/// What the losing side of a merge knows about one of its commands that changed the collection.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    /// The items that the command replaced or removed, in order. `None` if no longer known.
    found: Option<&'a [Item]>,
    /// Given a key, returns its item that most recently expired before the command ran. Returns
    /// `None` if there is no such item, or if the command acted on a newer entry for that key.
    expired: &'a dyn Fn(&[u8]) -> Option<Item>,
}

impl Past<'_> {
    /// Makes `operation` apply only if the winning side holds the items that it replaced on the
    /// losing side. Marks it as a conflict instead if those items are no longer known.
    fn guard<O>(&self, operation: O) -> Carried<O> {
        let form = match self.found {
            Some(_) => Form::Guarded,
            None => Form::Displaced,
        };
        Carried::new(form, operation).finding(self.found.unwrap_or_default())
    }
}

pub trait Rules<S: State> {
    /// Whether the operation issues a fencing token.
    fn grants(_operation: &S::Operation<'_>) -> bool {
        false
    }

    /// Replaces an operation's delay with its time in the losing side's `state`, so that it does not start again.
    fn anchor<'a>(_state: &S, operation: S::Operation<'a>) -> S::Operation<'a> {
        operation
    }

    /// Like [`Rules::carry`], for an operation that is carried as its lasting effect on `content`,
    /// the losing side's content. Returns `None` to leave the operation to the other rules.
    fn carry_effect<'a>(
        _content: &Content<S>,
        _operation: &S::Operation<'a>,
        _past: Past<'a>,
    ) -> Option<Carried<S::Operation<'a>>> {
        None
    }

    /// Returns the keys that an operation writes or checks. Only collections with TTLs need this.
    fn keys<'a>(_operation: &S::Operation<'a>) -> Vec<Raw<'a>> {
        Vec::new()
    }

    /// Returns the entry with this key. Only collections with TTLs need this.
    fn item<'a>(_state: &'a S, _key: &[u8]) -> Option<&'a Item> {
        None
    }

    /// Rewrites an operation from a merge's losing side so that the winning side applies it only if
    /// there is no conflict. Returns `None` if the operation need not be sent.
    fn carry<'a>(operation: S::Operation<'a>, past: Past<'a>) -> Option<Carried<S::Operation<'a>>>;

    /// On the winning side, atomically applies an operation unless it conflicts, and returns
    /// whether it did. Collections that never use `Form::Guarded` need not override this.
    fn apply_guarded(
        _state: &mut S,
        _operation: S::Operation<'_>,
        _found: &[Item],
        _cx: Cx,
        _notes: &mut Notes,
    ) -> bool {
        false
    }

    /// Runs on the winning side of a merge to build the conflict report for a losing side's
    /// operation that was not applied. Returns `None` if skipping the operation loses nothing.
    fn report(state: &S, operation: S::Operation<'_>, trailer: &Trailer, cx: Cx) -> Option<Report>;
}

impl Trailer {
    fn read(bytes: &[u8]) -> Option<Self> {
        let (trailer, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        let ttls = postcard::from_bytes(rest).unwrap_or_default();
        Some(Self { ttls, ..trailer })
    }

    fn append_to(&self, command: Vec<u8>) -> Vec<u8> {
        if self.ttls.is_empty() {
            postcard::to_extend(self, command)
        } else {
            postcard::to_extend(&(self, &self.ttls), command)
        }
        .expect("bytes can be encoded")
    }
}

impl<S: State> Content<S> {
    pub(super) fn apply_guarded(
        &mut self,
        operation: S::Operation<'_>,
        trailer: &[u8],
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        Trailer::read(trailer).is_some_and(|trailer| {
            S::Merge::apply_guarded(&mut self.state, operation, &trailer.found, cx, notes)
        })
    }

    /// Records a conflict report for a command from the losing side that had no effect.
    pub(super) fn report(&mut self, command: &[u8], cx: Cx) {
        let Ok((
            Command::Operate(schema, operation)
            | Command::Guarded(schema, operation)
            | Command::Displaced(schema, operation),
            trailer,
        )) = postcard::take_from_bytes(command)
        else {
            return;
        };
        // The losing side omits the merge metadata if it would make the command too large.
        let trailer = Trailer::read(trailer).unwrap_or_default();
        let cx = Cx { schema, ..cx };
        if let Some(report) = S::Merge::report(&self.state, operation, &trailer, cx) {
            self.reports.add(report);
        }
    }
}
