//! Generates Rust source with random serde types. The alphabets are tiny, so that similar types are common.

use {
    serde_json::{Map, Value, json},
    std::{array::from_fn, fmt::Write, ops::Range},
};

const VALUES: usize = 6;
const DERIVE: &str = "#[derive(Serialize, Deserialize)]";

/// Source text as written, with safe changes, and with other changes.
type Versions = [String; 3];

struct Type {
    rust: Versions,
    /// The text of the shape that the written version must have.
    shape: String,
    values: [Value; VALUES],
}

fn joined(parts: &[Type], open: &str, close: &str) -> Versions {
    from_fn(|version| {
        let parts: Vec<_> = parts.iter().map(|part| &*part.rust[version]).collect();
        format!("{open}{}{close}", parts.join(", "))
    })
}

fn shapes(parts: &[Type]) -> String {
    parts
        .iter()
        .map(|part| &*part.shape)
        .collect::<Vec<_>>()
        .join(", ")
}

struct Grammar {
    state: u64,
    declarations: Vec<Versions>,
}

impl Grammar {
    /// A linear congruential generator, whose output no dependency can change.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.state >> 33) as usize % bound
    }

    fn leaf(&mut self) -> Type {
        let (rust, shape, values) = match self.below(8) {
            0 => (["u8", "u16", "i8"], "u8", json!([0, 200])),
            1 | 2 => (["u32", "i64", "i32"], "u32", json!([1, 300])),
            3 | 4 => (["i64", "i64", "u32"], "i64", json!([-5, 70])),
            5 => (["bool", "bool", "u8"], "bool", json!([true, false])),
            6 => (["String", "String", "u32"], "text", json!(["", "ab"])),
            _ => (["Email", "Email", "i64"], "text", json!(["a@b", "@"])),
        };
        Type {
            rust: from_fn(|version| rust[if self.below(3) == 0 { version } else { 0 }].to_owned()),
            shape: shape.to_owned(),
            values: from_fn(|_| values[self.below(2)].clone()),
        }
    }

    fn any(&mut self, depth: u8) -> Type {
        let kind = if depth == 0 { 0 } else { self.below(12) };
        let (wrapper, shape, wrap): (_, _, fn(usize, &Value) -> Value) = match kind {
            0..6 => return self.leaf(),
            6 => return self.structure(depth),
            7 => return self.enumeration(depth),
            8 => ("Option<", "optional @", |choice, value| {
                json!((choice > 0).then_some(value))
            }),
            9 => ("Vec<", "[@]", |len, value| json!(vec![value; len])),
            10 => ("Wrapper<", "{ a: @ }", |_, value| json!({ "a": value })),
            _ => (
                "BTreeMap<String, ",
                "map from text to @",
                |_, value| json!({ "a": value }),
            ),
        };
        let part = self.any(depth - 1);
        Type {
            shape: shape.replace('@', &part.shape),
            values: from_fn(|at| wrap(self.below(3), &part.values[at])),
            rust: joined(&[part], wrapper, ">"),
        }
    }

    fn tuple(&mut self, depth: u8) -> Type {
        let mut parts: Vec<_> = (0..[1, 2, 2, 3][self.below(4)])
            .map(|_| self.any(depth))
            .collect();
        // No placeholder fits a tagged enum, so a shape cannot describe the elements after one.
        for at in 0..parts.len() - 1 {
            if parts[at].shape.contains("anything") {
                parts[at] = self.leaf();
            }
        }
        let rust = joined(&parts, "(", ")");
        match &parts[..] {
            [only] => Type {
                rust,
                shape: only.shape.clone(),
                values: only.values.clone(),
            },
            _ => Type {
                rust,
                shape: format!("({})", shapes(&parts)),
                values: from_fn(|at| parts.iter().map(|part| part.values[at].clone()).collect()),
            },
        }
    }

    fn fields(&mut self, depth: u8) -> Type {
        let (mut parts, mut values) = (Vec::new(), from_fn(|_| Map::new()));
        for name in &["a", "b"][..=self.below(2)] {
            let mut part = self.any(depth);
            let attribute = match self.below(8) {
                // Without a placeholder for the field, a shape cannot tell its name from its alias.
                0 if !part.shape.contains("anything") => format!("#[serde(alias = \"{name}2\")] "),
                1..4 if part.shape.starts_with("optional") => {
                    "#[serde(skip_serializing_if = \"Option::is_none\")] ".to_owned()
                }
                _ => String::new(),
            };
            for (object, value) in values.iter_mut().zip(&part.values) {
                object.insert((*name).to_owned(), value.clone());
            }
            part.rust = part.rust.map(|rust| format!("{attribute}{name}: {rust}"));
            part.shape = format!("{name}: {}", part.shape);
            parts.push(part);
        }
        let (start, described) = match self.below(12) {
            0 => ("{ #[serde(skip_serializing, default)] s: u8, ", "s: u8, "),
            1 => ("{ #[serde(skip)] s: u8, ", ""),
            _ => ("{ ", ""),
        };
        let (mut rust, shape) = (
            joined(&parts, start, " }"),
            format!("{{ {described}{} }}", shapes(&parts)),
        );
        if self.below(3) == 0 {
            parts.reverse();
            [_, rust[1], _] = joined(&parts, start, ", #[serde(default)] added: String }");
        }
        Type {
            rust,
            shape,
            values: values.map(Value::Object),
        }
    }

    /// Declares a type whose body calls it `@`.
    fn declare(&mut self, head: &str, body: Type) -> Type {
        let name = format!("T{}", self.declarations.len());
        self.declarations.push(
            body.rust
                .map(|body| format!("{DERIVE} {head} @ {body}").replace('@', &name)),
        );
        Type {
            shape: format!("{name} = {}", body.shape.replace('@', &name)),
            rust: from_fn(|_| name.clone()),
            values: body.values,
        }
    }

    fn structure(&mut self, depth: u8) -> Type {
        let fields = self.fields(depth - 1);
        let inner = self.declare("pub(crate) struct", fields);
        if self.below(8) > 0 {
            return inner;
        }
        let outer = Type {
            values: inner.values.clone(),
            shape: "map from anything to anything".to_owned(),
            rust: joined(&[inner], "{ #[serde(flatten)] rest: ", " }"),
        };
        self.declare("pub(crate) struct", outer)
    }

    fn enumeration(&mut self, depth: u8) -> Type {
        let (is_tagged, usual) = (self.below(8) == 0, self.below(2));
        let mut variants: Vec<Type> = Vec::new();
        for name in &["A", "B", "C", "D"][..2 + self.below(3)] {
            let content = match self.below(8) {
                0 => None,
                _ if is_tagged => Some(self.fields(depth - 1)),
                1 if variants
                    .first()
                    .is_some_and(|first| !first.shape.contains("anything")) =>
                {
                    Some(Type {
                        rust: from_fn(|_| "(Box<@>, u8)".to_owned()),
                        shape: "(@, u8)".to_owned(),
                        values: from_fn(|at| json!([variants[0].values[at], 7])),
                    })
                }
                choice if (choice == 2) == (usual == 0) => Some(self.fields(depth - 1)),
                _ => Some(self.tuple(depth - 1)),
            };
            let skipped = if self.below(10) == 0 {
                format!("#[serde(skip)] Local{name}, ")
            } else {
                String::new()
            };
            let content = content.as_ref();
            variants.push(Type {
                rust: from_fn(|version| {
                    format!(
                        "{skipped}{name}{}",
                        content.map_or("", |content| &content.rust[version])
                    )
                }),
                shape: content.map_or_else(
                    || (*name).to_owned(),
                    |content| format!("{name}: {}", content.shape),
                ),
                values: from_fn(
                    |at| match content.map(|content| content.values[at].clone()) {
                        fields if is_tagged => {
                            let mut object = fields.unwrap_or_default();
                            object["type"] = json!(name);
                            object
                        }
                        Some(value) => json!({ *name: value }),
                        None => json!(name),
                    },
                ),
            });
        }
        let mut rust = joined(&variants, "{ ", " }");
        let start = [
            "{ Added { a: u8 }, ",
            "{ #[serde(alias = \"Old\")] Added, ",
            "{ ",
            "{ ",
        ][self.below(4)];
        [_, rust[1], _] = joined(&variants, start, " }");
        let values = from_fn(|at| variants[at % variants.len()].values[at].clone());
        let (head, shape) = if is_tagged {
            (
                "#[serde(tag = \"type\")] pub(crate) enum",
                "anything".to_owned(),
            )
        } else {
            (
                "pub(crate) enum",
                format!("enum {{ {} }}", shapes(&variants)),
            )
        };
        self.declare(
            head,
            Type {
                rust,
                shape,
                values,
            },
        )
    }
}

/// Returns three versions of a type for each seed, and a function `cases` that lists them.
pub(super) fn cases(seeds: Range<u64>) -> String {
    let (mut source, mut list) = (
        "// Generated by `cargo xtask types`.\n".to_owned(),
        String::new(),
    );
    for seed in seeds {
        let mut grammar = Grammar {
            state: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            declarations: Vec::new(),
        };
        let Type {
            rust: [root, ..],
            shape,
            values,
        } = if seed % 4 == 0 {
            grammar.structure(2)
        } else {
            grammar.enumeration(2)
        };
        for (version, module) in ["written", "extended", "changed"].iter().enumerate() {
            let items: Vec<_> = grammar
                .declarations
                .iter()
                .map(|item| &*item[version])
                .collect();
            writeln!(
                source,
                "mod {module}{seed} {{ use super::*; {} }}",
                items.join(" ")
            )
            .expect("a string takes any text");
        }
        writeln!(
            list,
            "Case::new::<written{seed}::{root}, extended{seed}::{root}, changed{seed}::{root}>(\"seed {seed}\", {shape:?}, {:?}),",
            json!(values).to_string()
        )
        .expect("a string takes any text");
    }
    format!("{source}pub(crate) fn cases() -> Vec<Case> {{ vec![\n{list}] }}\n")
}
