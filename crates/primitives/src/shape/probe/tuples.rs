//! Probes the elements of tuples and sequences.

use {
    super::{Draft, Identity, Probe, Prober, Stop, VisitSeq, dummy::Dummy},
    crate::shape::{Id, Node},
    serde::de::{DeserializeSeed, SeqAccess},
};

/// How many elements of a sequence a [`Survey`] looks at, and how many placeholders it tries.
const SURVEYED: usize = 8;
const SURVEYS: u8 = 4;

/// Identifies a tuple element's type as `(type, position in the tuple)`. The position
/// is set only if different types can have that name, and is 0 otherwise.
type Kind = (Identity, usize);

pub(super) struct TupleDraft {
    /// For each element, how many placeholder values have failed to deserialize.
    attempts: Vec<u8>,
    /// The types of the elements. The list ends at the first element whose type rejects every
    /// placeholder value.
    kinds: Option<Vec<Kind>>,
    of: Vec<Option<Id>>,
}

impl TupleDraft {
    pub(super) fn new(len: usize) -> Self {
        Self {
            attempts: vec![0; len],
            kinds: None,
            of: vec![None; len],
        }
    }

    pub(super) fn learn(mut self, prober: &mut Prober, depth: usize, visit: VisitSeq<'_>) -> Draft {
        let Some(kinds) = &self.kinds else {
            let mode = prober.mode;
            let mut elements = Elements::new(prober, depth, &self.attempts, None);
            let is_made = mode.contain(&mut || visit(&mut elements)).is_ok();
            let kinds = elements.kinds;
            match self.attempts.get_mut(kinds.len().wrapping_sub(1)) {
                _ if !is_made && prober.placeholders.has_learned() => {}
                // The last element visited may have rejected its placeholder. Try another value.
                Some(attempt) if !is_made && *attempt + 1 < mode.attempts() => *attempt += 1,
                _ => {
                    if is_made {
                        // The visitor may read fewer elements than it declared.
                        self.of.truncate(kinds.len());
                    }
                    self.kinds = Some(kinds);
                }
            }
            return Draft::Tuple(self);
        };
        let Some(at) = self.of.iter().position(Option::is_none) else {
            return Draft::Known(self.node());
        };
        let Some(kind) = kinds.get(at) else {
            // The remaining elements cannot be reached, because an earlier one fails to deserialize
            // from every placeholder value. Record their types as unknown.
            let any = prober.leaf(Node::Any);
            self.of[at..].fill(Some(any));
            return Draft::Known(self.node());
        };
        drop(visit(&mut Elements::new(
            prober,
            depth,
            &self.attempts,
            Some(at),
        )));
        let asked = prober.asked();
        if prober.is_settled(asked) {
            for (of, _) in self
                .of
                .iter_mut()
                .zip(kinds)
                .filter(|(_, other)| *other == kind)
            {
                *of = Some(asked);
            }
        }
        Draft::Tuple(self)
    }

    fn node(&self) -> Node {
        let ids: Vec<Id> = self.of.iter().copied().flatten().collect();
        match &*ids {
            [first, rest @ ..] if rest.iter().all(|id| id == first) => {
                Node::Array(ids.len() as u32, *first)
            }
            _ => Node::Tuple(ids),
        }
    }
}

/// Probes tuple element number `wanted`, supplying placeholder values for the elements before it.
pub(super) struct Elements<'p> {
    prober: &'p mut Prober,
    depth: usize,
    attempts: &'p [u8],
    wanted: Option<usize>,
    kinds: Vec<Kind>,
    is_endless: bool,
}

impl<'p> Elements<'p> {
    fn new(
        prober: &'p mut Prober,
        depth: usize,
        attempts: &'p [u8],
        wanted: Option<usize>,
    ) -> Self {
        prober.placeholders.start_run();
        Self {
            prober,
            depth,
            attempts,
            wanted,
            kinds: Vec::new(),
            is_endless: false,
        }
    }

    pub(super) fn first(prober: &'p mut Prober, depth: usize) -> Self {
        Self::new(prober, depth, &[0], Some(0))
    }
}

/// Where the next element or field comes from.
enum Source<'p> {
    Placeholder(Dummy<'p>),
    Probe(Probe<'p>),
}

impl Source<'_> {
    fn feed<'de, T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        match self {
            Self::Placeholder(dummy) => seed.deserialize(dummy),
            Self::Probe(probe) => {
                drop(seed.deserialize(probe));
                Err(Stop::Done)
            }
        }
    }
}

impl Elements<'_> {
    /// Notes that the next element has the type `element`.
    fn next(&mut self, element: Identity) -> Option<Source<'_>> {
        let at = self.kinds.len();
        let attempt = self.attempts.get(at)?;
        // serde gives all `deserialize_with` wrappers in a type the same name, so tell them apart
        // by position.
        let has_unique_name = !element.name.contains("__DeserializeWith");
        self.kinds.push((
            element.in_mode(self.prober.mode),
            if has_unique_name { 0 } else { at },
        ));
        if self.wanted != Some(at) {
            return Some(Source::Placeholder(
                self.prober.placeholders.dummy(*attempt),
            ));
        }
        self.prober.last = None;
        Some(Source::Probe(self.prober.probe(self.depth)))
    }
}

impl<'de> SeqAccess<'de> for &mut Elements<'_> {
    type Error = Stop;

    #[inline(never)]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        let is_endless = self.is_endless;
        match self.next(Identity::of::<T>()) {
            Some(source) => source.feed(seed).map(Some),
            None if is_endless => Err(Stop::Done),
            None => Ok(None),
        }
    }
}

/// Looks for a hand-written visitor whose elements have no fixed types: a list of mixed elements, or a tuple whose body
/// depends on a version number.
#[derive(Default)]
pub(super) struct Survey {
    attempt: u8,
    /// The longest list of element types so far.
    kinds: Vec<Kind>,
}

impl Survey {
    /// Tries one more placeholder. `len` is that of a tuple.
    pub(super) fn learn(
        mut self,
        prober: &mut Prober,
        len: Option<usize>,
        visit: VisitSeq<'_>,
    ) -> Draft {
        let (mode, attempts) = (prober.mode, vec![self.attempt; len.unwrap_or(SURVEYED)]);
        let mut elements = Elements::new(prober, 0, &attempts, None);
        // A sequence must not end, because its visitor may panic at an unexpected length.
        elements.is_endless = len.is_none();
        drop(mode.contain(&mut || visit(&mut elements)));
        let kinds = elements.kinds;
        let is_mixed = len.is_none() && kinds.windows(2).any(|pair| pair[0].0 != pair[1].0);
        if is_mixed
            || kinds
                .iter()
                .zip(&self.kinds)
                .any(|(now, before)| now != before)
        {
            return Draft::Known(Node::Any);
        }
        if kinds.len() > self.kinds.len() {
            self.kinds = kinds;
        }
        self.attempt += 1;
        match len {
            _ if self.attempt < SURVEYS => Draft::Survey(self),
            Some(len) => Draft::Tuple(TupleDraft::new(len)),
            None => Draft::Unknown,
        }
    }
}
