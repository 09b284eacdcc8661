//! Derives a type's shape from its `Deserialize` implementation.
//!
//! [`Probe`] is a deserializer without data. Each run records which methods the type calls,
//! descends into one child, and then fails. Runs repeat until every node is known. Structs are
//! probed one named field at a time, and enums one variant at a time. To reach a tuple element, the
//! elements before it are filled with [`Dummy`] values. If a type rejects all of those, the later
//! elements become [`Node::Any`], and values use the named encoding.
//!
//! Nodes are identified by their visitor's type, so recursive and repeated types are probed only
//! once.
//!
//! A derive macro would exclude the types of other crates. Tracers such as `serde-reflection` need a
//! call for each nested enum, and samples of types that validate their input.

use {
    super::{
        Field, Id, MAX_NODES, MAX_WIRE_BYTES, Node, Number, Record, Shape, Variant,
        dummy::{ATTEMPTS, Dummy},
    },
    core::{
        any::{type_name, type_name_of_val},
        cell::Cell,
        fmt,
    },
    serde::de::{
        self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer,
        MapAccess, SeqAccess, VariantAccess, Visitor,
        value::{BorrowedStrDeserializer, U32Deserializer},
    },
    std::{collections::HashMap, panic::catch_unwind, sync::Arc},
};

const MAX_RUNS: usize = 50_000;
/// Maximum number of placeholder values generated in one run over a tuple, struct or map.
const MAX_DUMMIES: u32 = 100_000;
/// Maximum nesting depth of newtypes. Other kinds of recursive types need no limit, because they
/// are recognized when the same serde visitor type appears again.
const MAX_DEPTH: usize = 128;
/// A field name that no real type uses, to detect `deny_unknown_fields`.
const UNKNOWN: &str = "\u{1}";

pub(crate) enum Probed {
    Shape(Arc<Shape>),
    /// The shape exceeds the limit on nodes, runs or encoded size.
    TooLarge,
    /// The type's `Deserialize` implementation panics or never calls the deserializer.
    Nothing,
}

#[inline(never)]
pub(crate) fn probe<T: DeserializeOwned>() -> Probed {
    // Ignore the result: only the calls recorded in the prober matter.
    probe_with(|probe| drop(T::deserialize(probe)))
}

fn probe_with(deserialize: fn(Probe<'_>)) -> Probed {
    let run = |splits_uuids| {
        let prober = move || Prober {
            splits_uuids,
            ..Prober::default()
        };
        // User serde code may panic. Unwinding is safe because partial results are discarded.
        catch_unwind(move || prober().run(deserialize)).unwrap_or(Err(Probed::Nothing))
    };
    match run(false) {
        Ok((mut shape, uuid)) => {
            if uuid.is_some()
                && let Ok((twin, Some(uuid))) = run(true)
            {
                shape = shape.with_uuids_of(&twin, uuid);
            }
            Probed::Shape(Arc::new(shape))
        }
        Err(failure) => failure,
    }
}

/// The error that ends a probing run.
#[derive(Debug, thiserror::Error)]
#[error("there is no value")]
pub(super) enum Stop {
    /// The run has finished, or the type rejected a placeholder value.
    Done,
    MissingField(&'static str),
    DuplicateField(&'static str),
    UnknownField,
}

impl de::Error for Stop {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Done
    }

    fn missing_field(field: &'static str) -> Self {
        Self::MissingField(field)
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self::DuplicateField(field)
    }

    fn unknown_field(_: &str, _: &'static [&'static str]) -> Self {
        Self::UnknownField
    }
}

/// Identifies a probed type by its serde visitor's type and the `deserialize_*` call that it makes.
#[derive(Clone, PartialEq, Eq, Hash)]
struct NodeKey {
    visitor: &'static str,
    what: &'static str,
    names: &'static [&'static str],
    len: usize,
}

/// What is known so far about the shape of one type.
enum Draft {
    Known(Node),
    /// An option or sequence whose element type is not known yet.
    Unknown,
    /// A map, with its key type once that is known.
    Map(Option<Id>),
    Tuple(TupleDraft),
    Struct(StructDraft),
    Enum(EnumDraft),
}

/// Identifies a tuple element's type as `(type name, position in the tuple)`. The position
/// is set only if different types can have that name, and is 0 otherwise.
type Kind = (&'static str, usize);

struct TupleDraft {
    /// For each element, how many placeholder values have failed to deserialize.
    attempts: Vec<u8>,
    /// The types of the elements. The list ends at the first element whose type rejects every
    /// placeholder value.
    kinds: Option<Vec<Kind>>,
    of: Vec<Option<Id>>,
}

#[derive(Default)]
struct StructDraft {
    names: Vec<Name>,
    stage: Stage,
    is_strict: bool,
}

#[derive(Default)]
struct Name {
    text: &'static str,
    of: Option<Id>,
    /// How many placeholder values this field's type has rejected.
    attempt: u8,
    /// The field's primary name, if it is known to have aliases.
    field: Option<&'static str>,
    alias_of: Option<usize>,
    is_required: bool,
}

#[derive(Clone, Copy, Default)]
enum Stage {
    #[default]
    Fields,
    Aliases,
    Required,
    Strict,
}

struct EnumDraft {
    names: &'static [&'static str],
    /// How many of two checks have passed: an enum with n variant names must reject index n,
    /// and accept index n - 1. Together they show that no variant has an alias.
    checked: u8,
    of: Vec<Option<Id>>,
}

#[derive(Default)]
struct Prober {
    drafts: Vec<(Draft, bool)>,
    ids_by_key: HashMap<NodeKey, Id>,
    leaves: HashMap<Node, Id>,
    /// The shape node of the type that most recently called the deserializer.
    last: Option<Id>,
    is_too_large: bool,
    /// The node of UUIDs. Other byte strings share it, unless `splits_uuids` is set.
    uuid: Option<Id>,
    splits_uuids: bool,
}

impl Prober {
    /// Returns the shape, and its node of UUIDs.
    fn run(mut self, deserialize: fn(Probe<'_>)) -> Result<(Shape, Option<Id>), Probed> {
        for _ in 0..MAX_RUNS {
            self.last = None;
            deserialize(Probe {
                prober: &mut self,
                depth: 0,
            });
            let root = self.last.ok_or(Probed::Nothing)?;
            if self.is_too_large {
                break;
            }
            if self.is_known(root) {
                return self.finish();
            }
        }
        Err(Probed::TooLarge)
    }

    fn add(&mut self, draft: Draft) -> Id {
        if self.drafts.len() >= MAX_NODES {
            self.is_too_large = true;
            return 0;
        }
        self.drafts.push((draft, false));
        (self.drafts.len() - 1) as Id
    }

    fn leaf(&mut self, node: Node) -> Id {
        if let Some(id) = self.leaves.get(&node) {
            return *id;
        }
        let id = self.add(Draft::Known(node.clone()));
        self.leaves.insert(node, id);
        id
    }

    fn is_known(&self, id: Id) -> bool {
        matches!(self.drafts[usize::from(id)].0, Draft::Known(_))
    }

    /// Returns `true` if the node is known, or is already being probed further up the call stack.
    fn is_settled(&self, id: Id) -> bool {
        self.is_known(id) || self.drafts[usize::from(id)].1
    }

    /// Returns the shape of the child just probed, or [`Node::Any`] if it never used the
    /// deserializer.
    fn asked(&mut self) -> Id {
        let asked = self.last.take();
        asked.unwrap_or_else(|| self.leaf(Node::Any))
    }

    /// Returns the finished node, built by `node`, if none of its child types (`parts`) needs
    /// more probing. Otherwise returns `Draft::Unknown`.
    fn when_settled(&self, parts: &[Id], node: impl FnOnce() -> Node) -> Draft {
        if parts.iter().all(|id| self.is_settled(*id)) {
            Draft::Known(node())
        } else {
            Draft::Unknown
        }
    }

    fn finish(self) -> Result<(Shape, Option<Id>), Probed> {
        let nodes = self.drafts.into_iter().map(|(draft, _)| match draft {
            Draft::Known(node) => node,
            // Treat a node that was never fully probed as an unknown type.
            _ => Node::Any,
        });
        let shape = Shape::unchecked(nodes.collect());
        if shape.to_wire().len() > MAX_WIRE_BYTES {
            return Err(Probed::TooLarge);
        }
        Ok((shape, self.uuid))
    }
}

/// A deserializer that records the calls made to it instead of producing data.
pub(super) struct Probe<'p> {
    prober: &'p mut Prober,
    depth: usize,
}

impl Probe<'_> {
    fn is<T>(self, node: Node) -> Result<T, Stop> {
        let id = self.prober.leaf(node);
        self.prober.last = Some(id);
        Err(Stop::Done)
    }

    /// Runs one step of discovering the shape of a compound type. `visitor` names its visitor's type.
    fn learn(self, visitor: &'static str, request: Request<'_>) -> Stop {
        let Self { prober, depth } = self;
        let key = request.key(visitor);
        let known = prober.ids_by_key.get(&key).copied();
        let id = known.unwrap_or_else(|| {
            let id = prober.add(request.empty_draft());
            prober.ids_by_key.insert(key, id);
            id
        });
        if !prober.is_settled(id) && !prober.is_too_large {
            let at = usize::from(id);
            let draft = core::mem::replace(&mut prober.drafts[at], (Draft::Known(Node::Any), true));
            let draft = request.learn(prober, depth, draft.0);
            prober.drafts[at] = (draft, false);
        }
        prober.last = Some(id);
        Stop::Done
    }
}

type VisitSeq<'v> = &'v mut dyn FnMut(&mut Elements<'_>) -> Result<(), Stop>;
type VisitFields<'v> = &'v mut dyn FnMut(&mut Given<'_>) -> Result<(), Stop>;
type VisitEnum<'v> = &'v mut dyn FnMut(Pick<'_>) -> Result<(), Stop>;

/// A compound type's call of the deserializer. Its visitor is behind a trait object, so that the
/// drafts' code is compiled once for all types.
enum Request<'v> {
    Option(&'v mut dyn FnMut(Probe<'_>) -> Result<(), Stop>),
    Seq(VisitSeq<'v>),
    Map(&'v mut dyn FnMut(Entry<'_>) -> Result<(), Stop>),
    Tuple(usize, VisitSeq<'v>),
    Struct(&'static [&'static str], VisitFields<'v>),
    Enum(&'static [&'static str], VisitEnum<'v>),
}

impl Request<'_> {
    const fn key(&self, visitor: &'static str) -> NodeKey {
        let (what, names, len): (_, &[_], _) = match *self {
            Self::Option(_) => ("option", &[], 0),
            Self::Seq(_) => ("seq", &[], 0),
            Self::Map(_) => ("map", &[], 0),
            Self::Tuple(len, _) => ("tuple", &[], len),
            Self::Struct(names, _) => ("struct", names, 0),
            Self::Enum(names, _) => ("enum", names, 0),
        };
        NodeKey {
            visitor,
            what,
            names,
            len,
        }
    }

    fn empty_draft(&self) -> Draft {
        match *self {
            Self::Option(_) | Self::Seq(_) => Draft::Unknown,
            Self::Map(_) => Draft::Map(None),
            Self::Tuple(len, _) => Draft::Tuple(TupleDraft::new(len)),
            Self::Struct(names, _) => Draft::Struct(StructDraft::new(names)),
            Self::Enum(names, _) => Draft::Enum(EnumDraft::new(names)),
        }
    }

    /// Runs the visitor at most once, and adds its calls to `draft`.
    fn learn(self, prober: &mut Prober, depth: usize, draft: Draft) -> Draft {
        match (self, draft) {
            (Self::Option(visit), _) => {
                drop(visit(Probe { prober, depth }));
                let of = prober.asked();
                prober.when_settled(&[of], || Node::Option(of))
            }
            (Self::Seq(visit), _) => {
                drop(visit(&mut Elements::first(prober, depth)));
                let of = prober.asked();
                prober.when_settled(&[of], || Node::Seq(of))
            }
            (Self::Map(visit), Draft::Map(key)) => {
                drop(visit(Entry {
                    prober,
                    depth,
                    is_key_known: key.is_some(),
                }));
                let asked = prober.asked();
                match key {
                    _ if !prober.is_settled(asked) => Draft::Map(key),
                    None => Draft::Map(Some(asked)),
                    Some(key) => Draft::Known(Node::Map(key, asked)),
                }
            }
            (Self::Tuple(_, visit), Draft::Tuple(draft)) => draft.learn(prober, depth, visit),
            (Self::Struct(_, visit), Draft::Struct(draft)) => draft.learn(prober, depth, visit),
            (Self::Enum(_, visit), Draft::Enum(draft)) => draft.learn(prober, depth, visit),
            (_, draft) => draft,
        }
    }
}

/// Hands a [`Request`] to the probe, with a closure that calls one method of the visitor.
macro_rules! request {
    ($probe:ident, $kind:ident($($detail:ident)?), $visitor:ident.$method:ident) => {{
        let name = type_name_of_val(&$visitor);
        let mut visitor = Some($visitor);
        Err($probe.learn(name, Request::$kind($($detail,)? &mut |access| match visitor.take() {
            Some(visitor) => visitor.$method(access).map(drop),
            None => Err(Stop::Done),
        })))
    }};
}

macro_rules! leaves {
    ($($method:ident $node:expr),* $(,)?) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
            self.is($node)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Stop;

    fn is_human_readable(&self) -> bool {
        false
    }

    leaves!(
        deserialize_any Node::Any,
        deserialize_ignored_any Node::Any,
        deserialize_identifier Node::Any,
        deserialize_bool Node::Bool,
        deserialize_i8 Node::Number(Number::I8),
        deserialize_i16 Node::Number(Number::I16),
        deserialize_i32 Node::Number(Number::I32),
        deserialize_i64 Node::Number(Number::I64),
        deserialize_i128 Node::Number(Number::I128),
        deserialize_u8 Node::Number(Number::U8),
        deserialize_u16 Node::Number(Number::U16),
        deserialize_u32 Node::Number(Number::U32),
        deserialize_u64 Node::Number(Number::U64),
        deserialize_u128 Node::Number(Number::U128),
        deserialize_f32 Node::Number(Number::F32),
        deserialize_f64 Node::Number(Number::F64),
        deserialize_char Node::Char,
        deserialize_str Node::Text,
        deserialize_string Node::Text,
        deserialize_byte_buf Node::Bytes,
        deserialize_unit Node::Unit,
    );

    fn deserialize_bytes<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
        if type_name::<V::Value>() != "uuid::Uuid" {
            return self.is(Node::Bytes);
        }
        let prober = self.prober;
        prober.last = Some(match prober.uuid {
            Some(known) => known,
            None if prober.splits_uuids => prober.add(Draft::Known(Node::Bytes)),
            None => prober.leaf(Node::Bytes),
        });
        prober.uuid = prober.last;
        Err(Stop::Done)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: V,
    ) -> Result<V::Value, Stop> {
        self.is(Node::Unit)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        if self.depth == MAX_DEPTH {
            return self.is(Node::Any);
        }
        visitor.visit_newtype_struct(Probe {
            prober: self.prober,
            depth: self.depth + 1,
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        request!(self, Option(), visitor.visit_some)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        request!(self, Seq(), visitor.visit_seq)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        request!(self, Map(), visitor.visit_map)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        request!(self, Tuple(len), visitor.visit_seq)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        request!(self, Struct(names), visitor.visit_map)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        request!(self, Enum(names), visitor.visit_enum)
    }
}

impl TupleDraft {
    fn new(len: usize) -> Self {
        Self {
            attempts: vec![0; len],
            kinds: None,
            of: vec![None; len],
        }
    }

    fn learn(mut self, prober: &mut Prober, depth: usize, visit: VisitSeq<'_>) -> Draft {
        let Some(kinds) = &self.kinds else {
            let mut elements = Elements {
                prober,
                depth,
                attempts: &self.attempts,
                wanted: None,
                kinds: Vec::new(),
                left: Cell::new(MAX_DUMMIES),
            };
            let is_made = visit(&mut elements).is_ok();
            let kinds = elements.kinds;
            match self.attempts.get_mut(kinds.len().wrapping_sub(1)) {
                // The last element visited may have rejected its placeholder. Try another value.
                Some(attempt) if !is_made && *attempt + 1 < ATTEMPTS => *attempt += 1,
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
        let mut elements = Elements {
            prober: &mut *prober,
            depth,
            attempts: &self.attempts,
            wanted: Some(at),
            kinds: Vec::new(),
            left: Cell::new(MAX_DUMMIES),
        };
        drop(visit(&mut elements));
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
struct Elements<'p> {
    prober: &'p mut Prober,
    depth: usize,
    attempts: &'p [u8],
    wanted: Option<usize>,
    kinds: Vec<Kind>,
    left: Cell<u32>,
}

impl<'p> Elements<'p> {
    const fn first(prober: &'p mut Prober, depth: usize) -> Self {
        Self {
            prober,
            depth,
            attempts: &[0],
            wanted: Some(0),
            kinds: Vec::new(),
            left: Cell::new(MAX_DUMMIES),
        }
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
    /// Notes that the next element has the type `name`.
    fn next(&mut self, name: &'static str) -> Option<Source<'_>> {
        let at = self.kinds.len();
        let attempt = self.attempts.get(at)?;
        // serde gives all `deserialize_with` wrappers in a type the same name, so tell them apart
        // by position.
        let has_unique_name = !name.contains("__DeserializeWith");
        self.kinds
            .push((name, if has_unique_name { 0 } else { at }));
        if self.wanted != Some(at) {
            return Some(Source::Placeholder(Dummy::new(*attempt, &self.left)));
        }
        self.prober.last = None;
        Some(Source::Probe(Probe {
            prober: self.prober,
            depth: self.depth,
        }))
    }
}

impl<'de> SeqAccess<'de> for &mut Elements<'_> {
    type Error = Stop;

    #[inline(never)]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        match self.next(type_name::<T>()) {
            Some(source) => source.feed(seed).map(Some),
            None => Ok(None),
        }
    }
}

struct Entry<'p> {
    prober: &'p mut Prober,
    depth: usize,
    is_key_known: bool,
}

impl Entry<'_> {
    fn ask<'de, T: DeserializeSeed<'de>, O>(&mut self, seed: T) -> Result<O, Stop> {
        self.prober.last = None;
        drop(seed.deserialize(Probe {
            prober: self.prober,
            depth: self.depth,
        }));
        Err(Stop::Done)
    }
}

impl<'de> MapAccess<'de> for Entry<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        if self.is_key_known {
            let left = Cell::new(MAX_DUMMIES);
            return seed.deserialize(Dummy::new(0, &left)).map(Some);
        }
        self.ask(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        self.ask(seed)
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, T: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: T,
    ) -> Result<Option<(K::Value, T::Value)>, Stop> {
        if self.is_key_known {
            self.ask(value)
        } else {
            self.ask(key)
        }
    }
}

impl StructDraft {
    fn new(names: &'static [&'static str]) -> Self {
        let names = names.iter().map(|name| Name {
            text: name,
            ..Name::default()
        });
        Self {
            names: names.collect(),
            ..Self::default()
        }
    }

    fn learn(mut self, prober: &mut Prober, depth: usize, visit: VisitFields<'_>) -> Draft {
        match self.stage {
            Stage::Fields => match self.names.iter().position(|name| name.of.is_none()) {
                Some(at) => {
                    let field = vec![(self.names[at].text, None)];
                    drop(visit(&mut Given::new(prober, depth, field)));
                    let asked = prober.asked();
                    if prober.is_settled(asked) {
                        self.names[at].of = Some(asked);
                    }
                }
                None => self.stage = Stage::Aliases,
            },
            Stage::Aliases => self.learn_aliases(prober, depth, visit),
            Stage::Required => self.learn_required(prober, depth, visit),
            Stage::Strict => {
                let mut fields = Given::new(prober, depth, vec![(UNKNOWN, Some(0))]);
                let end = visit(&mut fields);
                self.is_strict = matches!(end, Err(Stop::UnknownField));
                if self.is_ambiguous() {
                    return Draft::Known(Node::Any);
                }
                return Draft::Known(self.node());
            }
        }
        Draft::Struct(self)
    }

    /// Selects the fields that match `wanted`, skipping aliases and fields that reject every
    /// placeholder value. Returns two lists: the fields' indices, and for each field its name
    /// and the number of the placeholder value to try.
    fn given(
        &self,
        wanted: impl Fn(&Name) -> bool,
    ) -> (Vec<usize>, Vec<(&'static str, Option<u8>)>) {
        let names = self.names.iter().enumerate();
        names
            .filter(|(_, name)| name.alias_of.is_none() && name.attempt < ATTEMPTS && wanted(name))
            .map(|(at, name)| (at, (name.text, Some(name.attempt))))
            .unzip()
    }

    /// Finds aliases by supplying a value for every name: an alias causes a duplicate field error.
    fn learn_aliases(&mut self, prober: &mut Prober, depth: usize, visit: VisitFields<'_>) {
        let (places, given) = self.given(|_| true);
        let mut fields = Given::new(prober, depth, given);
        let end = visit(&mut fields);
        let (asked, refused) = (fields.asked, fields.refused);
        match end {
            _ if refused => self.names[places[asked - 1]].attempt += 1,
            Err(Stop::DuplicateField(name)) if asked > 1 => {
                // serde lists a field's names together, so this is an alias of the previous name.
                let first = places[asked - 2];
                self.names[first].field = Some(name);
                self.names[places[asked - 1]].alias_of = Some(first);
            }
            _ => self.stage = Stage::Required,
        }
    }

    /// Returns `true` if two adjacent names might be aliases of one field. This is the case if
    /// they have the same type and one of them rejects every placeholder value, which makes the
    /// test for aliases impossible.
    fn is_ambiguous(&self) -> bool {
        let mut pairs = self.names.windows(2);
        pairs.any(|pair| {
            pair[0].of == pair[1].of && pair.iter().any(|name| name.attempt == ATTEMPTS)
        })
    }

    /// Finds one more required field: supplies only the fields known to be required, and sees which
    /// field serde reports as missing.
    fn learn_required(&mut self, prober: &mut Prober, depth: usize, visit: VisitFields<'_>) {
        let (_, given) = self.given(|name| name.is_required);
        let end = visit(&mut Given::new(prober, depth, given));
        if end.is_ok() {
            self.stage = Stage::Strict;
            return;
        }
        let missing = match end {
            Err(Stop::MissingField(missing)) => {
                let called = |name: &Name| name.field.unwrap_or(name.text) == missing;
                self.names.iter().position(called)
            }
            _ => None,
        };
        match missing {
            Some(at) if !self.names[at].is_required => {
                self.names[at].is_required = true;
                if self.names[at].attempt < ATTEMPTS {
                    return;
                }
                // This field rejects all placeholders, so later fields cannot be tested.
                self.require_from(at + 1, prober);
            }
            _ => self.require_from(0, prober),
        }
        self.stage = Stage::Strict;
    }

    /// Assumes that all fields from index `at` on are required, unless they are an `Option`.
    fn require_from(&mut self, at: usize, prober: &Prober) {
        for name in &mut self.names[at..] {
            let node = name.of.map(|id| &prober.drafts[usize::from(id)].0);
            name.is_required |= !matches!(node, Some(Draft::Known(Node::Option(_))));
        }
    }

    fn node(&self) -> Node {
        let fields = self.names.iter().enumerate();
        let fields = fields.filter(|(_, name)| name.alias_of.is_none());
        let fields = fields.filter_map(|(at, name)| {
            let called = name.field.unwrap_or(name.text);
            let others = self.names.iter().enumerate();
            let others = others.filter(|(other, one)| *other == at || one.alias_of == Some(at));
            let aliases = others.map(|(_, one)| one.text).filter(|one| *one != called);
            Some(Field {
                name: called.into(),
                aliases: aliases.map(Into::into).collect(),
                of: name.of?,
                is_required: name.is_required,
            })
        });
        Node::Struct(Record {
            fields: fields.collect(),
            is_strict: self.is_strict,
        })
    }
}

/// Feeds struct fields to a serde visitor. A field paired with `Some(n)` gets the nth placeholder
/// value. A field paired with `None` is probed to discover its type.
struct Given<'p> {
    prober: &'p mut Prober,
    depth: usize,
    fields: Vec<(&'static str, Option<u8>)>,
    asked: usize,
    /// Whether the type of the most recent field rejected its placeholder value.
    refused: bool,
    left: Cell<u32>,
}

impl<'p> Given<'p> {
    const fn new(
        prober: &'p mut Prober,
        depth: usize,
        fields: Vec<(&'static str, Option<u8>)>,
    ) -> Self {
        prober.last = None;
        Self {
            prober,
            depth,
            fields,
            asked: 0,
            refused: false,
            left: Cell::new(MAX_DUMMIES),
        }
    }
}

impl<'de> MapAccess<'de> for &mut Given<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        let Some((name, _)) = self.fields.get(self.asked) else {
            return Ok(None);
        };
        self.asked += 1;
        seed.deserialize(BorrowedStrDeserializer::new(name))
            .map(Some)
    }

    #[inline(never)]
    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        let (_, attempt) = self.fields[self.asked - 1];
        if let Some(attempt) = attempt {
            let made = seed.deserialize(Dummy::new(attempt, &self.left));
            self.refused = made.is_err();
            return made;
        }
        drop(seed.deserialize(Probe {
            prober: self.prober,
            depth: self.depth,
        }));
        Err(Stop::Done)
    }
}

impl EnumDraft {
    const fn new(names: &'static [&'static str]) -> Self {
        Self {
            names,
            checked: 0,
            of: Vec::new(),
        }
    }

    fn learn(mut self, prober: &mut Prober, depth: usize, visit: VisitEnum<'_>) -> Draft {
        prober.last = None;
        let index = match self.checked {
            0 => self.names.len(),
            1 => self.names.len().saturating_sub(1),
            _ => self.of.len(),
        };
        let mut seen = Seen::default();
        drop(visit(Pick {
            prober: &mut *prober,
            depth,
            index: index as u32,
            stops: self.checked < 2,
            seen: &mut seen,
        }));
        if self.checked < 2 {
            // An enum with n variant names must accept index n - 1 and reject index n. Otherwise it
            // has aliases or a `#[serde(other)]` variant, and names cannot be mapped to indices.
            if seen.is_known != (self.checked == 1) {
                return Draft::Known(Node::Any);
            }
            self.checked += 1;
            return Draft::Enum(self);
        }
        if seen.is_unit {
            self.of.push(None);
        } else {
            let asked = prober.asked();
            if prober.is_settled(asked) {
                self.of.push(Some(asked));
            }
        }
        if self.of.len() < self.names.len() {
            return Draft::Enum(self);
        }
        let variants = self.names.iter().zip(self.of);
        let variants = variants.map(|(name, of)| Variant {
            name: (*name).into(),
            of,
        });
        Draft::Known(Node::Enum(variants.collect()))
    }
}

/// Records whether a visitor accepted a variant index, and whether it was a unit variant.
#[derive(Default)]
struct Seen {
    is_known: bool,
    is_unit: bool,
}

struct Pick<'p> {
    prober: &'p mut Prober,
    depth: usize,
    index: u32,
    /// Whether to stop after checking that the variant exists, without probing its payload.
    stops: bool,
    seen: &'p mut Seen,
}

impl<'p> Pick<'p> {
    fn probe(self) -> Probe<'p> {
        Probe {
            prober: self.prober,
            depth: self.depth,
        }
    }
}

impl<'de> EnumAccess<'de> for Pick<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Stop> {
        let index: U32Deserializer<Stop> = self.index.into_deserializer();
        let variant = seed.deserialize(index)?;
        self.seen.is_known = true;
        if self.stops {
            return Err(Stop::Done);
        }
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Pick<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        self.seen.is_unit = true;
        Err(Stop::Done)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        seed.deserialize(self.probe())
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.probe().deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.probe().deserialize_struct("", fields, visitor)
    }
}
