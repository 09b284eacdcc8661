//! Merging by effect: carries the writes of one side of a fork over to the other (ADR 13).
//!
//! The losing side [rewrites](rewrite) each command into one that is conditional on what it found,
//! which the [`Journal`] remembers. The winning side applies it like any other command, and adds a
//! [`Report`] if the condition does not hold. Each kind of collection has its own [`Rules`].
//!
//! Which commands are handed over, and that each arrives once, is left to consensus.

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
pub(crate) use {
    journal::{Findings, Journal},
    reports::{Report, Reports},
    rewrite::{Rewriter, is_portable},
};

/// Follows a carried command in the log. Versions that do not merge by effect ignore it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Trailer {
    /// The write did not depend on a value, so nothing is lost if its result is there already.
    is_blind: bool,
    /// Items of the losing side that the condition or the report needs.
    found: Vec<Item>,
    /// Encoded after the other fields, unless empty.
    #[serde(skip)]
    ttls: Vec<expiry::Ttl>,
}

/// How the winner treats a carried operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// As an ordinary operation, which expresses its own condition.
    Plain,
    /// With [`Rules::apply_guarded`].
    Guarded,
    /// It is only reported.
    Displaced,
}

/// An operation on its way to the winner.
pub(crate) struct Carried<O> {
    form: Form,
    operation: O,
    /// The type of its values, if that is not the original command's.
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

/// What the losing side knows about a command that had an effect.
#[derive(Clone, Copy)]
pub(crate) struct Past<'a> {
    /// The items that it replaced or removed, in order. `None` if they are no longer known.
    found: Option<&'a [Item]>,
    /// Returns the item with this key that expired last before the command, unless the key was back.
    expired: &'a dyn Fn(&[u8]) -> Option<Item>,
    /// Whether all members understand [`Form::Guarded`].
    can_guard: bool,
}

impl Past<'_> {
    /// Guards an operation with what it found, or only reports it if that is not possible.
    fn guard<O>(&self, operation: O) -> Carried<O> {
        let form = match self.found {
            Some(_) if self.can_guard => Form::Guarded,
            _ => Form::Displaced,
        };
        Carried::new(form, operation).finding(self.found.unwrap_or_default())
    }
}

/// How the operations of one kind of collection are merged.
pub(crate) trait Rules<S: State> {
    /// Whether the operation issues a fencing token.
    fn grants(_operation: &S::Operation<'_>) -> bool {
        false
    }

    /// Returns the keys that an operation writes or expects, if entries can have a time to live.
    fn keys<'a>(_operation: &S::Operation<'a>) -> Vec<Raw<'a>> {
        Vec::new()
    }

    /// Returns the entry with this key, if entries can have a time to live.
    fn item<'a>(_state: &'a S, _key: &[u8]) -> Option<&'a Item> {
        None
    }

    /// On the losing side: makes an operation conditional. `None` if there is nothing to carry over.
    fn carry<'a>(operation: S::Operation<'a>, past: Past<'a>) -> Option<Carried<S::Operation<'a>>>;

    /// On the winning side: applies a guarded operation completely or not at all, and returns which.
    /// The default is for kinds that never guard.
    fn apply_guarded(
        _state: &mut S,
        _operation: S::Operation<'_>,
        _found: &[Item],
        _cx: Cx,
        _notes: &mut Notes,
    ) -> bool {
        false
    }

    /// On the winning side: describes an operation that was not applied. `None` if nothing is lost.
    fn report(state: &S, operation: S::Operation<'_>, trailer: &Trailer, cx: Cx) -> Option<Report>;
}

impl Trailer {
    /// Decodes the bytes that follow a command.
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
    /// Applies a [`Command::Guarded`], and returns whether it had an effect.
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

    /// Reports a carried command that had no effect.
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
        // A command that is too large to take a trailer is reported without one.
        let trailer = Trailer::read(trailer).unwrap_or_default();
        let cx = Cx { schema, ..cx };
        if let Some(report) = S::Merge::report(&self.state, operation, &trailer, cx) {
            self.reports.add(report);
        }
    }
}
