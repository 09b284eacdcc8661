//! What must hold for every serde type. `cargo xtask types` also compiles this file, beside release 0.7.0.

use {
    mosaik_primitives::{
        Datum, Digest,
        datum::Audience,
        dynamic::Value,
        shape::{Id, Node, Reading, Shape},
    },
    serde::de::DeserializeOwned,
    serde_json::Value as Json,
    std::{collections::HashSet, sync::Arc},
};
pub(crate) use {
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

#[derive(Serialize, Deserialize)]
pub(crate) struct Wrapper<T> {
    a: T,
}

/// Text that contains the character `C`.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Containing<const C: char>(String);

/// Only the exact probe has a placeholder for this type.
pub(crate) type Email = Containing<'@'>;

impl<const C: char> TryFrom<String> for Containing<C> {
    type Error = char;

    fn try_from(text: String) -> Result<Self, char> {
        text.contains(C).then_some(Self(text)).ok_or(C)
    }
}

pub(crate) trait Serde: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Serde for T {}

pub(crate) fn parse<T: Serde>(json: &str) -> T {
    serde_json::from_value(json.parse().unwrap()).unwrap()
}

/// Returns a value's JSON, without the fields that only extended types have.
pub(crate) fn to_json(value: &impl Serialize) -> Json {
    serde_json::to_string(value)
        .unwrap()
        .replace(r#","added":"""#, "")
        .replace(r#""added":"""#, "")
        .parse()
        .unwrap()
}

/// What release 0.7.0 does with a type.
pub(crate) struct Released {
    pub(crate) wire: Option<Vec<u8>>,
    pub(crate) outline: Option<String>,
    pub(crate) encode: fn(&str) -> Option<Vec<u8>>,
    /// Reads a value with the writer's shape: as the same type, and as the tool does.
    pub(crate) read: fn(Option<&[u8]>, &[u8]) -> Vec<Json>,
}

pub(crate) struct Reader {
    shape: Option<Arc<Shape>>,
    decode: fn(&Reading, &[u8]) -> Result<Json, String>,
}

impl Reader {
    pub(crate) fn of<T: Serde>() -> Self {
        Self {
            shape: Shape::of::<T>(),
            decode: |reading, bytes| match reading.decode::<T>(bytes) {
                Ok(value) => Ok(to_json(&value)),
                Err(why) => Err(why.to_string()),
            },
        }
    }

    pub(crate) fn read(&self, writer: Option<&Arc<Shape>>, bytes: &[u8]) -> Result<Json, String> {
        let reading = match self.shape.as_ref().zip(writer) {
            Some((reader, writer)) => reader.reads(writer).map_err(|why| why.to_string())?,
            None => Reading::default(),
        };
        (self.decode)(&reading, bytes)
    }
}

pub(crate) fn received(wire: &[u8]) -> Arc<Shape> {
    Arc::new(Shape::from_wire(wire).unwrap())
}

pub(crate) struct Case {
    pub(crate) name: &'static str,
    /// The text of the type's shape, which is empty if it has none.
    described: &'static str,
    values: Vec<Json>,
    /// The type, a version with safe changes, and one with other changes.
    readers: [Reader; 3],
    normalise: fn(&str) -> Json,
    encode: fn(&str, Audience) -> Option<Vec<u8>>,
    released: Option<Released>,
}

impl Case {
    pub(crate) fn new<Written: Serde, Extended: Serde, Changed: Serde>(
        name: &'static str,
        described: &'static str,
        values: &str,
    ) -> Self {
        Self {
            name,
            described,
            values: parse(values),
            readers: [
                Reader::of::<Written>(),
                Reader::of::<Extended>(),
                Reader::of::<Changed>(),
            ],
            normalise: |json| to_json(&parse::<Written>(json)),
            encode: |json, audience| {
                Some(parse::<Written>(json).encoded_for(audience).ok()?.to_vec())
            },
            released: crate::released::<Written>(),
        }
    }

    /// Checks the type, and returns a line with the hash of what ids and keys are made of.
    pub(crate) fn check(&self) -> String {
        let (name, shape) = (self.name, self.readers[0].shape.as_ref());
        match shape {
            Some(shape) => assert!(
                is_alike(shape, &self.described.parse().unwrap()),
                "{name}: {}",
                shape.to_text()
            ),
            None => assert_eq!(self.described, "", "{name}"),
        }
        let values: Vec<_> = self.values.iter().map(Json::to_string).collect();
        let encode_all = |audience| {
            values
                .iter()
                .map(|json| (self.encode)(json, audience))
                .collect::<Vec<_>>()
        };
        let audiences = [Audience::Anyone, Audience::SameType, Audience::Bytewise];
        let early = audiences.map(encode_all);
        for _ in 0..100 {
            (self.encode)(&values[0], Audience::Anyone);
        }
        assert_eq!(audiences.map(encode_all), early, "{name}");
        for json in &values {
            self.check_value(json);
        }

        let [.., keys] = early;
        let identity = (
            shape.map(|shape| shape.to_wire().to_vec()),
            shape.map(|shape| shape.outline()),
            keys,
        );
        if let Some(released) = &self.released {
            let keys = values.iter().map(|json| (released.encode)(json)).collect();
            assert_eq!(
                identity,
                (released.wire.clone(), released.outline.clone(), keys),
                "{name}"
            );
        }
        format!(
            "{:.16} {name}\n",
            Digest::hash(format!("{identity:?}").as_bytes()).to_string()
        )
    }

    fn check_value(&self, json: &str) {
        let ([same, extended, changed], wanted) = (&self.readers, (self.normalise)(json));
        let expect = |what: &str, read: Result<Json, String>| {
            assert_eq!(read.as_ref(), Ok(&wanted), "{}: {what}", self.name);
        };
        let bytes = (self.encode)(json, Audience::Anyone).expect(self.name);
        let wire = same.shape.as_ref().map(|shape| shape.to_marked_wire());
        let (new, old) = (
            wire.as_deref().map(received),
            same.shape.as_ref().map(|shape| received(&shape.to_wire())),
        );

        expect("the same type", same.read(new.as_ref(), &bytes));
        expect("an extended type", extended.read(new.as_ref(), &bytes));
        if let Some((reader, writer)) = changed.shape.as_ref().zip(new.as_ref())
            && let read @ Ok(_) = (changed.decode)(&reader.lenient_reading(writer), &bytes)
        {
            expect("a changed type in a collection", read);
        }
        if let read @ Ok(_) = changed.read(new.as_ref(), &bytes) {
            expect("a changed type", read);
        }
        for writer in [&new, &old] {
            let shown = Value::decode_from(writer.as_deref(), &bytes);
            expect(
                "a tool",
                shown
                    .map(|value| parse(&value.to_json()))
                    .map_err(|why| why.to_string()),
            );
        }
        if let Some(shape) = &new {
            let written = shape
                .encode_value(&Value::from_json(json).unwrap())
                .expect(self.name);
            expect("a tool's write", same.read(new.as_ref(), &written));
        }
        let command = (self.encode)(json, Audience::SameType).expect(self.name);
        expect("a command", same.read(None, &command));
        // A key has the bytes that a fresh process of the release writes for any value.
        if let Some(stored) = (self.encode)(json, Audience::Bytewise) {
            expect("the release's value", same.read(old.as_ref(), &stored));
        }
        for read in self
            .released
            .iter()
            .flat_map(|released| (released.read)(wire.as_deref(), &bytes))
        {
            expect("the release as a reader", Ok(read));
        }
    }
}

/// Returns whether two shapes have the same names and types.
fn is_alike(one: &Shape, other: &Shape) -> bool {
    let split = |shape: &Shape, id: Id| {
        let node = &shape.nodes()[usize::from(id)];
        let head = match node {
            Node::Array(len, of) => return ("Tuple".to_owned(), vec![*of; *len as usize]),
            Node::Struct(record) => format!(
                "{:?}",
                record
                    .fields
                    .iter()
                    .map(|field| &field.name)
                    .collect::<Vec<_>>()
            ),
            Node::Enum(variants) => format!(
                "{:?}",
                variants
                    .iter()
                    .map(|variant| (&variant.name, variant.of.is_some()))
                    .collect::<Vec<_>>()
            ),
            Node::Number(number) => number.to_string(),
            other => format!("{other:?}")
                .chars()
                .take_while(char::is_ascii_alphabetic)
                .collect(),
        };
        (head, node.parts().collect())
    };
    let (mut open, mut seen) = (vec![(0, 0)], HashSet::new());
    while let Some((ours, theirs)) = open.pop() {
        let (ours, theirs) = (split(one, ours), split(other, theirs));
        if (ours.0, ours.1.len()) != (theirs.0, theirs.1.len()) {
            return false;
        }
        open.extend(
            ours.1
                .into_iter()
                .zip(theirs.1)
                .filter(|pair| seen.insert(*pair)),
        );
    }
    true
}
