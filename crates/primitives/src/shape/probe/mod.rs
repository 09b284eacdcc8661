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
//! A type is probed twice (ADR 57). **The output of [`Mode::Released`] must never change**, because ids and stored
//! data contain it. Every correction belongs to [`Mode::Exact`].
//!
//! A derive macro would exclude the types of other crates. Tracers such as `serde-reflection` need a
//! call for each nested enum, and samples of types that validate their input.

mod dummy;
mod enums;
mod structs;
mod tuples;

use {
    super::{FIRST_VARIANTS, Id, MAX_NODES, MAX_WIRE_BYTES, Node, Number, Shape},
    core::{
        any::{TypeId, type_name},
        fmt,
    },
    dummy::Placeholders,
    enums::{EnumDraft, Pick},
    serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, Visitor},
    std::{
        collections::HashMap,
        panic::{AssertUnwindSafe, catch_unwind},
        sync::Arc,
    },
    structs::{Given, StructDraft},
    tuples::{Elements, Survey, TupleDraft},
};

const MAX_RUNS: usize = 50_000;
/// Maximum nesting depth of newtypes. Other kinds of recursive types need no limit, because they
/// are recognized when the same serde visitor type appears again.
const MAX_DEPTH: usize = 128;

pub(crate) enum Probed {
    Shape(Arc<Shape>),
    /// The shape exceeds a limit, or the type's `Deserialize` implementation panics on a placeholder.
    Unknown,
    /// The type's `Deserialize` implementation never calls the deserializer.
    WriteOnly,
}

impl Probed {
    pub(crate) fn shape(&self) -> Option<Arc<Shape>> {
        match self {
            Self::Shape(shape) => Some(Arc::clone(shape)),
            Self::Unknown | Self::WriteOnly => None,
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    /// Gives the shapes of releases 0.6 and 0.7, which take types with one name for the same.
    #[default]
    Released,
    Exact,
}

impl Mode {
    /// Runs a visitor on placeholders. In the exact mode, a panic only rejects those.
    fn contain(self, visit: &mut dyn FnMut() -> Result<(), Stop>) -> Result<(), Stop> {
        match self {
            Self::Released => visit(),
            Self::Exact => catch_unwind(AssertUnwindSafe(visit)).unwrap_or(Err(Stop::Done)),
        }
    }
}

/// The type of a visitor or of an element.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Identity {
    name: &'static str,
    id: Option<TypeId>,
}

impl Identity {
    fn of<T>() -> Self {
        Self {
            name: type_name::<T>(),
            id: Some(typeid::of::<T>()),
        }
    }

    fn in_mode(self, mode: Mode) -> Self {
        Self {
            id: self.id.filter(|_| mode == Mode::Exact),
            ..self
        }
    }

    /// Returns whether a visitor is neither derived nor one of serde's own.
    fn is_hand_written(self) -> bool {
        let path = self.name.trim_start_matches('<');
        !(path.starts_with("serde::")
            || path.starts_with("serde_core::")
            || path.contains("::__Visitor"))
    }
}

/// With `joins_aliases`, an enum with aliases is no [`Node::Any`], and each variant has all its names. Only a comparison
/// by position can use that, because the probe cannot tell which name is written.
#[inline(never)]
pub(crate) fn probe<T: DeserializeOwned>(joins_aliases: bool) -> Probed {
    // Ignore the result: only the calls recorded in the prober matter.
    probe_with(joins_aliases, |probe| drop(T::deserialize(probe)))
}

fn probe_with(joins_aliases: bool, deserialize: fn(Probe<'_>)) -> Probed {
    let released = match shape_in(Mode::Released, false, deserialize) {
        Ok(shape) => shape,
        Err(failure) => return failure,
    };
    Probed::Shape(Arc::new(
        match shape_in(Mode::Exact, joins_aliases, deserialize) {
            Ok(exact) => exact.with_released(released),
            Err(_) => released.unconfirmed(),
        },
    ))
}

fn shape_in(mode: Mode, joins_aliases: bool, deserialize: fn(Probe<'_>)) -> Result<Shape, Probed> {
    let run = |splits_uuids| {
        let mut prober = Prober {
            mode,
            placeholders: Placeholders::new(mode),
            splits_uuids,
            joins_aliases,
            ..Prober::default()
        };
        // User serde code may panic. Unwinding is safe because partial results are discarded.
        match catch_unwind(AssertUnwindSafe(|| prober.run(deserialize))) {
            Ok(true) => prober.finish(),
            _ if prober.drafts.is_empty() && prober.requests == 0 => Err(Probed::WriteOnly),
            _ => Err(Probed::Unknown),
        }
    };
    let (mut shape, uuid) = run(false)?;
    if uuid.is_some()
        && let Ok((twin, Some(uuid))) = run(true)
    {
        shape = shape.with_uuids_of(&twin, uuid);
    }
    Ok(shape)
}

/// The error that ends a probing run.
#[derive(Debug, thiserror::Error)]
#[error("there is no value")]
enum Stop {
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
    visitor: Identity,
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
    /// A sequence or tuple whose elements may have types that depend on the data.
    Survey(Survey),
    Tuple(TupleDraft),
    Struct(StructDraft),
    Enum(EnumDraft),
}

#[derive(Default)]
struct Prober {
    mode: Mode,
    placeholders: Placeholders,
    joins_aliases: bool,
    drafts: Vec<(Draft, bool)>,
    ids_by_key: HashMap<NodeKey, Id>,
    leaves: HashMap<Node, Id>,
    /// The shape node of the type that most recently called the deserializer.
    last: Option<Id>,
    /// How often a compound type has called the deserializer.
    requests: usize,
    is_too_large: bool,
    /// The node of UUIDs. Other byte strings share it, unless `splits_uuids` is set.
    uuid: Option<Id>,
    splits_uuids: bool,
}

impl Prober {
    /// Returns whether the root became known within the limits.
    fn run(&mut self, deserialize: fn(Probe<'_>)) -> bool {
        for _ in 0..MAX_RUNS {
            self.last = None;
            deserialize(self.probe(0));
            match self.last.filter(|_| !self.is_too_large) {
                Some(root) if self.is_known(root) => return true,
                Some(_) => {}
                None => break,
            }
        }
        false
    }

    const fn probe(&mut self, depth: usize) -> Probe<'_> {
        Probe {
            prober: self,
            depth,
        }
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

    /// Returns the shape, and its node of UUIDs.
    fn finish(self) -> Result<(Shape, Option<Id>), Probed> {
        let nodes = self.drafts.into_iter().map(|(draft, _)| match draft {
            Draft::Known(node) => node,
            // Treat a node that was never fully probed as an unknown type.
            _ => Node::Any,
        });
        let shape = Shape::unchecked(nodes.collect());
        if shape.to_wire().len() > MAX_WIRE_BYTES {
            return Err(Probed::Unknown);
        }
        Ok((shape, self.uuid))
    }
}

/// A deserializer that records the calls made to it instead of producing data.
struct Probe<'p> {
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
    fn learn(self, visitor: Identity, request: Request<'_>) -> Stop {
        let Self { prober, depth } = self;
        prober.requests += 1;
        let key = request.key(visitor.in_mode(prober.mode));
        let known = prober.ids_by_key.get(&key).copied();
        let id = known.unwrap_or_else(|| {
            let may_vary = prober.mode == Mode::Exact
                && matches!(request, Request::Seq(_) | Request::Tuple(..))
                && visitor.is_hand_written();
            let id = prober.add(if may_vary {
                Draft::Survey(Survey::default())
            } else {
                request.empty_draft()
            });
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
    /// The variants' names, and whether there may be further variants.
    Enum((&'static [&'static str], bool), VisitEnum<'v>),
}

impl Request<'_> {
    const fn key(&self, visitor: Identity) -> NodeKey {
        let (what, names, len): (_, &[_], _) = match *self {
            Self::Option(_) => ("option", &[], 0),
            Self::Seq(_) => ("seq", &[], 0),
            Self::Map(_) => ("map", &[], 0),
            Self::Tuple(len, _) => ("tuple", &[], len),
            Self::Struct(names, _) => ("struct", names, 0),
            Self::Enum((names, _), _) => ("enum", names, 0),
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
            Self::Enum((names, has_more), _) => Draft::Enum(EnumDraft::new(names, has_more)),
        }
    }

    /// Runs the visitor at most once, and adds its calls to `draft`.
    fn learn(self, prober: &mut Prober, depth: usize, draft: Draft) -> Draft {
        match (self, draft) {
            (Self::Option(visit), _) => {
                drop(visit(prober.probe(depth)));
                let of = prober.asked();
                prober.when_settled(&[of], || Node::Option(of))
            }
            (Self::Seq(visit), Draft::Survey(survey)) => survey.learn(prober, None, visit),
            (Self::Tuple(len, visit), Draft::Survey(survey)) => {
                survey.learn(prober, Some(len), visit)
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
        let mut visitor = Some($visitor);
        Err($probe.learn(Identity::of::<V>(), Request::$kind($($detail,)? &mut |access| match visitor.take() {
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
        visitor.visit_newtype_struct(self.prober.probe(self.depth + 1))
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
        name: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let variants = (names, name == FIRST_VARIANTS);
        request!(self, Enum(variants), visitor.visit_enum)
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
        drop(seed.deserialize(self.prober.probe(self.depth)));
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
            self.prober.placeholders.start_run();
            return seed
                .deserialize(self.prober.placeholders.dummy(0))
                .map(Some);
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
