//! Turns shapes into JSON Schema, for the JSON of `crate::json`.

use {
    mosaik::dynamic::{Id, Node, Number, Shape},
    serde_json::{Map, Value, json},
    std::collections::BTreeSet,
};

/// Deeper parts become components, which bounds the recursion.
const MAX_INLINE_DEPTH: usize = 8;

/// The least number that is rounded to infinity.
const F32_OVERFLOW: f64 = 3.402_823_567_797_336_6e38;

pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// Returns a regular expression for the numbers from 1 to `max`.
fn up_to(max: u128) -> String {
    let digits = max.to_string();
    let mut forms = vec![format!("[1-9][0-9]{{0,{}}}", digits.len() - 2)];
    for (at, digit) in digits.bytes().enumerate() {
        let lowest = if at == 0 { b'1' } else { b'0' };
        if digit > lowest {
            let (lowest, highest, rest) = (
                char::from(lowest),
                char::from(digit - 1),
                digits.len() - at - 1,
            );
            forms.push(format!(
                "{}[{lowest}-{highest}][0-9]{{{rest}}}",
                &digits[..at]
            ));
        }
    }
    forms.push(digits);
    forms.join("|")
}

/// Returns the magnitudes of an integer type's lowest and highest value.
fn range(kind: Number) -> Option<(u128, u128)> {
    let name = kind.to_string();
    let (sign, bits) = name.split_at(1);
    let max = u128::MAX >> (128 - bits.parse::<u32>().ok()?);
    match sign {
        "u" => Some((0, max)),
        "i" => Some((max / 2 + 1, max / 2)),
        _ => None,
    }
}

/// Returns the schema of an integer as a JSON number. `serde_json` cannot write the bounds of 128 bits.
pub(super) fn integer(kind: Number) -> Option<Value> {
    let ((below, above), mut schema) = (range(kind)?, json!({ "type": "integer" }));
    if let Ok(below) = u64::try_from(below) {
        schema["minimum"] = 0_i64.saturating_sub_unsigned(below).into();
    }
    if let Ok(above) = u64::try_from(above) {
        schema["maximum"] = above.into();
    }
    Some(schema)
}

fn digits(kind: Number) -> Option<Value> {
    let (below, above) = range(kind)?;
    let pattern = match below {
        0 => format!("^(0|{})$", up_to(above)),
        _ => format!("^(0|{}|-({}))$", up_to(above), up_to(below)),
    };
    Some(json!({ "type": "string", "pattern": pattern }))
}

const WIDE: [Number; 4] = [Number::U64, Number::I64, Number::U128, Number::I128];

/// Returns the components that all types share.
pub(super) fn common() -> Map<String, Value> {
    let wide = |kind: Number| {
        let about = "A string if it is beyond 2^53 - 1, which JavaScript would round. Requests may use either form.";
        (
            kind.to_string(),
            json!({ "description": about, "anyOf": [integer(kind), digits(kind)] }),
        )
    };
    WIDE.into_iter().map(wide).collect()
}

pub(super) fn closed(properties: Map<String, Value>, required: &[&str]) -> Value {
    let mut schema =
        json!({ "type": "object", "required": required, "additionalProperties": false });
    schema["properties"] = properties.into();
    schema
}

/// A response has `null` for a float that is not finite, which a request cannot send.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Request,
    Response,
}

const fn is_float(node: &Node) -> bool {
    matches!(node, Node::Number(Number::F32 | Number::F64))
}

/// Returns whether a shape's schema depends on the [`Side`].
pub(super) fn has_sides(shape: &Shape) -> bool {
    shape.nodes().iter().any(is_float)
}

struct Writer<'s> {
    side: Side,
    shape: &'s Shape,
    uuid: Option<Id>,
    name: &'s str,
    /// How often each node is referred to.
    uses: Vec<usize>,
    named: BTreeSet<Id>,
    unwritten: Vec<Id>,
}

impl Writer<'_> {
    fn name(&self, id: Id) -> String {
        if id == 0 {
            self.name.to_owned()
        } else {
            format!("{}_{id}", self.name)
        }
    }

    fn part(&mut self, id: Id, depth: usize) -> Value {
        let node = &self.shape.nodes()[usize::from(id)];
        let is_shared = self.uses[usize::from(id)] > 1 || depth >= MAX_INLINE_DEPTH;
        if matches!(node, Node::Struct(_) | Node::Enum(_))
            || is_shared && node.parts().next().is_some()
        {
            if self.named.insert(id) {
                self.unwritten.push(id);
            }
            return reference(&self.name(id));
        }
        self.node(id, depth + 1)
    }

    fn node(&mut self, id: Id, depth: usize) -> Value {
        let nodes = self.shape.nodes();
        match &nodes[usize::from(id)] {
            _ if self.uuid == Some(id) => json!({ "type": "string", "format": "uuid" }),
            node if is_float(node) && matches!(self.side, Side::Response) => {
                json!({ "type": ["number", "null"] })
            }
            Node::Unit => json!({ "type": "null" }),
            Node::Bool => json!({ "type": "boolean" }),
            Node::Number(Number::F32) => {
                json!({ "type": "number", "exclusiveMinimum": -F32_OVERFLOW, "exclusiveMaximum": F32_OVERFLOW })
            }
            Node::Number(kind) if WIDE.contains(kind) => reference(&kind.to_string()),
            Node::Number(kind) => integer(*kind).unwrap_or_else(|| json!({ "type": "number" })),
            Node::Char => json!({ "type": "string", "minLength": 1, "maxLength": 1 }),
            Node::Text => json!({ "type": "string" }),
            Node::Bytes => json!({ "type": "array", "items": integer(Number::U8) }),
            Node::Option(of) => json!({ "anyOf": [self.part(*of, depth), { "type": "null" }] }),
            Node::Seq(of) => json!({ "type": "array", "items": self.part(*of, depth) }),
            Node::Array(len, of) => {
                json!({ "type": "array", "items": self.part(*of, depth), "minItems": len, "maxItems": len })
            }
            Node::Tuple(of) => {
                let items: Vec<_> = of.iter().map(|it| self.part(*it, depth)).collect();
                json!({ "type": "array", "prefixItems": items, "minItems": of.len(), "maxItems": of.len() })
            }
            Node::Map(key, of) => {
                let mut map =
                    json!({ "type": "object", "additionalProperties": self.part(*of, depth) });
                if let Node::Number(kind) = nodes[usize::from(*key)]
                    && let Some(names) = digits(kind)
                {
                    map["propertyNames"] = names;
                }
                map
            }
            Node::Struct(record) => {
                let fields = record.fields.iter();
                let required: Vec<_> = fields
                    .clone()
                    .filter(|it| it.is_required)
                    .map(|it| &*it.name)
                    .collect();
                closed(
                    fields
                        .map(|it| (it.name.to_string(), self.part(it.of, depth)))
                        .collect(),
                    &required,
                )
            }
            // `IpAddr` and `SocketAddr` are text in JSON.
            Node::Enum(variants) if variants.iter().map(|it| &*it.name).eq(["V4", "V6"]) => {
                json!({ "type": "string" })
            }
            Node::Enum(variants) => {
                let names: Vec<_> = variants
                    .iter()
                    .filter(|it| it.of.is_none())
                    .map(|it| &*it.name)
                    .collect();
                let mut forms = Vec::from_iter(
                    (!names.is_empty()).then(|| json!({ "type": "string", "enum": names })),
                );
                for (name, of) in variants.iter().filter_map(|it| Some((&*it.name, it.of?))) {
                    forms.push(closed(
                        [(name.to_owned(), self.part(of, depth))]
                            .into_iter()
                            .collect(),
                        &[name],
                    ));
                }
                match &forms[..] {
                    [] => json!({ "not": {} }),
                    [only] => only.clone(),
                    _ => json!({ "oneOf": forms }),
                }
            }
            _ => json!({}),
        }
    }
}

/// Returns the schema of a shape, and adds its structs and enums to `components`, with names that begin with `name`.
pub(super) fn of(
    shape: Option<&Shape>,
    side: Side,
    name: &str,
    components: &mut Map<String, Value>,
) -> Value {
    let Some((shape, uuid)) = shape.map(Shape::split_uuids) else {
        return json!({});
    };
    let mut uses = vec![0; shape.nodes().len()];
    for id in shape.nodes().iter().flat_map(Node::parts).chain([0]) {
        uses[usize::from(id)] += 1;
    }
    let mut writer = Writer {
        side,
        shape,
        uuid,
        name,
        uses,
        named: BTreeSet::new(),
        unwritten: Vec::new(),
    };
    let root = writer.part(0, 0);
    while let Some(id) = writer.unwritten.pop() {
        components.insert(writer.name(id), writer.node(id, 0));
    }
    root
}
