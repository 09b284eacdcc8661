//! Probes a struct: its fields' types, their aliases, which of them are required, and whether others are refused.

use {
    super::{Draft, Mode, Prober, Stop, VisitFields},
    crate::shape::{Field, Id, Node, Record},
    core::{
        any::type_name,
        hash::{Hash, Hasher},
        mem::discriminant,
    },
    serde::de::{DeserializeSeed, MapAccess, value::BorrowedStrDeserializer},
    std::hash::DefaultHasher,
};

/// A field name that no real type uses, to detect `deny_unknown_fields`.
const UNKNOWN: &str = "\u{1}";

#[derive(Default)]
pub(super) struct StructDraft {
    names: Vec<Name>,
    stage: Stage,
    is_strict: bool,
    /// Whether the struct is the tag and the content of an adjacently tagged enum.
    is_tagged: bool,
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
    /// A hash of the variant to which the visitor parses the name. Aliases have the same.
    key: u64,
    is_required: bool,
    may_have_default: bool,
}

#[derive(Clone, Copy, Default)]
enum Stage {
    #[default]
    Fields,
    Aliases,
    Required,
    Strict,
}

impl StructDraft {
    pub(super) fn new(names: &'static [&'static str]) -> Self {
        let names = names.iter().map(|name| Name {
            text: name,
            ..Name::default()
        });
        Self {
            names: names.collect(),
            ..Self::default()
        }
    }

    pub(super) fn learn(
        mut self,
        prober: &mut Prober,
        depth: usize,
        visit: VisitFields<'_>,
    ) -> Draft {
        match self.stage {
            Stage::Fields => match self.names.iter().position(|name| name.of.is_none()) {
                Some(at) => {
                    let field = vec![(self.names[at].text, None)];
                    let mut given = Given::new(prober, depth, field);
                    drop(visit(&mut given));
                    if given.prober.mode == Mode::Exact {
                        self.names[at].key = given.keys.finish();
                        self.is_tagged |= given.seed.contains("AdjacentlyTaggedEnumVariantSeed");
                    }
                    let asked = prober.asked();
                    if prober.is_settled(asked) {
                        self.names[at].of = Some(asked);
                    }
                }
                None => self.stage = Stage::Aliases,
            },
            Stage::Aliases => self.learn_aliases(prober, depth, visit),
            // Whether the content is required depends on the tag.
            Stage::Required if self.is_tagged => {
                self.names[0].is_required = true;
                self.stage = Stage::Strict;
            }
            Stage::Required => self.learn_required(prober, depth, visit),
            Stage::Strict => {
                let mut fields = Given::new(prober, depth, vec![(UNKNOWN, Some(0))]);
                let end = fields.run(visit);
                self.is_strict = matches!(end, Err(Stop::UnknownField));
                if self.is_ambiguous(prober.mode) {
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
        mode: Mode,
        wanted: impl Fn(&Name) -> bool,
    ) -> (Vec<usize>, Vec<(&'static str, Option<u8>)>) {
        let names = self.names.iter().enumerate();
        names
            .filter(|(_, name)| {
                name.alias_of.is_none() && name.attempt < mode.attempts() && wanted(name)
            })
            .map(|(at, name)| (at, (name.text, Some(name.attempt))))
            .unzip()
    }

    /// Finds aliases by supplying a value for every name: an alias causes a duplicate field error.
    fn learn_aliases(&mut self, prober: &mut Prober, depth: usize, visit: VisitFields<'_>) {
        let (places, given) = self.given(prober.mode, |_| true);
        let mut fields = Given::new(prober, depth, given);
        let end = fields.run(visit);
        let (asked, refused) = (fields.asked, fields.refused);
        match end {
            _ if refused && prober.placeholders.has_learned() => {}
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
    fn is_ambiguous(&self, mode: Mode) -> bool {
        let mut pairs = self.names.windows(2);
        pairs.any(|pair| {
            (pair[0].of, pair[0].key) == (pair[1].of, pair[1].key)
                && pair.iter().any(|name| name.attempt == mode.attempts())
        })
    }

    /// Finds one more required field: supplies only the fields known to be required, and sees which
    /// field serde reports as missing.
    fn learn_required(&mut self, prober: &mut Prober, depth: usize, visit: VisitFields<'_>) {
        let (_, given) = self.given(prober.mode, |name| name.is_required);
        let end = Given::new(prober, depth, given).run(visit);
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
                if self.names[at].attempt < prober.mode.attempts() {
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
            if !name.is_required && !matches!(node, Some(Draft::Known(Node::Option(_)))) {
                name.is_required = true;
                name.may_have_default = prober.mode == Mode::Exact;
            }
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
                may_have_default: name.may_have_default,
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
pub(super) struct Given<'p> {
    prober: &'p mut Prober,
    depth: usize,
    fields: Vec<(&'static str, Option<u8>)>,
    asked: usize,
    /// Whether the type of the most recent field rejected its placeholder value.
    refused: bool,
    keys: DefaultHasher,
    /// The type that was probed.
    seed: &'static str,
}

impl<'p> Given<'p> {
    fn new(prober: &'p mut Prober, depth: usize, fields: Vec<(&'static str, Option<u8>)>) -> Self {
        prober.last = None;
        prober.placeholders.start_run();
        Self {
            prober,
            depth,
            fields,
            asked: 0,
            refused: false,
            keys: DefaultHasher::new(),
            seed: "",
        }
    }

    fn run(&mut self, visit: VisitFields<'_>) -> Result<(), Stop> {
        self.prober.mode.contain(&mut || visit(self))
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
        let key = seed.deserialize(BorrowedStrDeserializer::new(name))?;
        discriminant(&key).hash(&mut self.keys);
        Ok(Some(key))
    }

    #[inline(never)]
    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        let (_, attempt) = self.fields[self.asked - 1];
        if let Some(attempt) = attempt {
            // A panic is a refusal too.
            self.refused = true;
            let made = seed.deserialize(self.prober.placeholders.dummy(attempt));
            self.refused = made.is_err();
            return made;
        }
        self.seed = type_name::<T>();
        drop(seed.deserialize(self.prober.probe(self.depth)));
        Err(Stop::Done)
    }
}
