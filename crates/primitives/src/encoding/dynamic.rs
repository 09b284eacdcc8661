//! Reads and writes a dynamic [`Value`] in either encoding.

use {
    super::{
        Audience, MARKER,
        compact::{put_bytes, zigzag_wide},
        reader::{self, Form, Head, Input, Unreadable},
        tree::{Kind, Leaf, Tree},
    },
    crate::{
        codec::EncodeError,
        dynamic::{MAX_VALUE_BYTES, Value},
        shape::{Id, Node, Number, Shape},
        varint,
    },
    bytes::{BufMut, Bytes, BytesMut},
};

/// A decoded value may take this much memory, plus [`MEMORY_PER_BYTE`] per byte of its encoding.
/// Every struct has its own copy of its field names, which a peer's shape can make long.
const MEMORY: usize = 1 << 20;
const MEMORY_PER_BYTE: usize = 1 << 10;

pub(crate) fn read(writer: &Shape, bytes: &[u8]) -> Result<Value, Unreadable> {
    let (form, bytes) = match bytes.strip_prefix(&MARKER) {
        Some(named) => (Form::Named, named),
        None => (Form::Shaped(writer, 0), bytes),
    };
    let memory = MEMORY.saturating_add(bytes.len().saturating_mul(MEMORY_PER_BYTE));
    let mut parser = Parser {
        input: Input::new(bytes),
        memory_left: memory.min(MAX_VALUE_BYTES),
    };
    let value = parser.value(form, 0)?;
    parser.input.end().map(|()| value)
}

struct Parser<'a> {
    input: Input<'a>,
    memory_left: usize,
}

impl<'a> Parser<'a> {
    fn spend(&mut self, bytes: usize) -> Result<(), Unreadable> {
        let left = self.memory_left.checked_sub(bytes);
        self.memory_left = left.ok_or_else(|| Unreadable::new("the value is too large"))?;
        Ok(())
    }

    fn name(&mut self, name: &str) -> Result<String, Unreadable> {
        self.spend(size_of::<Value>() + name.len())?;
        Ok(name.to_owned())
    }

    fn value(&mut self, form: Form<'a>, depth: u16) -> Result<Value, Unreadable> {
        self.spend(size_of::<Value>())?;
        let head = reader::Value::within(&mut self.input, form, depth)?.head;
        let depth = depth + 1;
        Ok(match head {
            Head::Unit => Value::Unit,
            Head::None => Value::None,
            Head::Bool(value) => Value::Bool(value),
            Head::Unsigned(value) => Value::Unsigned(value.into()),
            Head::WideUnsigned(value) => Value::Unsigned(value),
            Head::Signed(value) => Value::Signed(value.into()),
            Head::WideSigned(value) => Value::Signed(value),
            Head::F32(value) => Value::F32(value),
            Head::F64(value) => Value::F64(value),
            Head::Char(value) => Value::Char(value),
            Head::Text(value) => Value::Text(value.to_owned()),
            Head::Bytes(value) | Head::Octets(value) => Value::Bytes(value.to_vec()),
            Head::Some(form) => Value::Some(Box::new(self.value(form, depth)?)),
            Head::Variant(name, form) => {
                let content = form.map(|form| self.value(form, depth)).transpose()?;
                Value::Variant(self.name(name)?, content.map(Box::new))
            }
            Head::Seq(mut elements) => {
                let mut all = Vec::new();
                while let Some(form) = elements.next(&mut self.input)? {
                    all.push(self.value(form, depth)?);
                }
                Value::Seq(all)
            }
            Head::Map(mut entries) => {
                let mut all = Vec::new();
                while let Some((key, value)) = entries.next(&mut self.input)? {
                    all.push((self.value(key, depth)?, self.value(value, depth)?));
                }
                Value::Map(all)
            }
            Head::Struct(mut fields) => {
                let mut all = Vec::new();
                while let Some((name, form)) = fields.next(&mut self.input)? {
                    let value = self
                        .value(form, depth)
                        .map_err(|error| error.within(name))?;
                    all.push((self.name(name)?, value));
                }
                Value::Struct(all)
            }
        })
    }
}

/// Encodes a value that has been fitted to `shape`. The choice of encoding is that of
/// [`encode_into`](super::encode_into).
pub(crate) fn write(
    shape: &Shape,
    value: &Value,
    audience: Audience,
) -> Result<Bytes, EncodeError> {
    let mut out = BytesMut::new();
    let is_whole =
        !shape.needs_names() && compact(audience.nodes(shape), 0, value, &mut out).is_some();
    if !is_whole || out.starts_with(&MARKER) {
        out = tree(shape, Some(0), value).encode()?;
    }
    Ok(out.freeze())
}

/// Appends the compact encoding. Returns `None` if the value omits a field, or has a part of no known type.
fn compact(nodes: &[Node], id: Id, value: &Value, out: &mut BytesMut) -> Option<()> {
    match (&nodes[usize::from(id)], value) {
        (Node::Any, _) => return None,
        (_, Value::Unit) => {}
        (_, Value::None) => out.put_u8(0),
        (_, Value::Bool(value)) => out.put_u8((*value).into()),
        (Node::Number(Number::U8), Value::Unsigned(value)) => out.put_u8(*value as u8),
        (Node::Number(Number::I8), Value::Signed(value)) => out.put_i8(*value as i8),
        (_, Value::Unsigned(value)) => varint::put_wide(out, *value),
        (_, Value::Signed(value)) => varint::put_wide(out, zigzag_wide(*value)),
        (_, Value::F32(value)) => out.put_f32_le(*value),
        (_, Value::F64(value)) => out.put_f64_le(*value),
        (_, Value::Char(value)) => put_bytes(out, value.encode_utf8(&mut [0; 4]).as_bytes()),
        (_, Value::Text(text)) => put_bytes(out, text.as_bytes()),
        (Node::Seq(of) | Node::Array(_, of), Value::Bytes(bytes))
            if nodes[usize::from(*of)] == Node::Any && !bytes.is_empty() =>
        {
            return None;
        }
        (Node::Array(..), Value::Bytes(bytes)) => out.put_slice(bytes),
        (_, Value::Bytes(bytes)) => put_bytes(out, bytes),
        (Node::Option(of), Value::Some(value)) => {
            out.put_u8(1);
            compact(nodes, *of, value, out)?;
        }
        (node, Value::Seq(elements)) => {
            if matches!(node, Node::Seq(_)) {
                varint::put(out, elements.len() as u64);
            }
            for (element, of) in elements.iter().zip(node.elements()) {
                compact(nodes, of, element, out)?;
            }
        }
        (Node::Map(key_id, of), Value::Map(entries)) => {
            varint::put(out, entries.len() as u64);
            for (key, value) in entries {
                compact(nodes, *key_id, key, out)?;
                compact(nodes, *of, value, out)?;
            }
        }
        (Node::Struct(record), Value::Struct(fields)) if record.fields.len() == fields.len() => {
            for (field, (_, value)) in record.fields.iter().zip(fields) {
                compact(nodes, field.of, value, out)?;
            }
        }
        (Node::Enum(variants), Value::Variant(name, content)) => {
            let index = variants.iter().position(|one| *one.name == **name)?;
            varint::put(out, index as u64);
            if let Some(content) = content {
                compact(nodes, variants[index].of?, content, out)?;
            }
        }
        _ => return None,
    }
    Some(())
}

/// Prepares a value for the encoding with names. `id` is `None` within a self-describing part.
fn tree<'v>(shape: &Shape, id: Option<Id>, value: &'v Value) -> Tree<'v> {
    let node = id.map_or(&Node::Any, |id| shape.node(id));
    let part = |id: Option<Id>, value: &'v Value| tree(shape, id, value);
    Tree::Leaf(match value {
        Value::Unit => Leaf::Unit,
        Value::None => Leaf::None,
        Value::Bool(value) => Leaf::Bool(*value),
        Value::Unsigned(value) => Leaf::Unsigned(*value),
        Value::Signed(value) => Leaf::Signed(*value),
        Value::F32(value) => Leaf::F32(value.to_bits()),
        Value::F64(value) => Leaf::F64(value.to_bits()),
        Value::Char(value) => Leaf::Char(*value),
        Value::Text(text) => Leaf::Text(text),
        Value::Bytes(bytes) if matches!(node, Node::Seq(_) | Node::Array(..)) => {
            return Tree::Octets(bytes.clone());
        }
        Value::Bytes(bytes) => Leaf::Bytes(bytes),
        Value::Some(value) => return Tree::Some(Box::new(part(node.parts().next(), value))),
        Value::Seq(all) => {
            let mut ids = node.elements();
            return Tree::Seq(all.iter().map(|one| part(ids.next(), one)).collect());
        }
        Value::Map(all) => {
            let (key_id, of) = (node.parts().next(), node.parts().nth(1));
            let entries = all
                .iter()
                .map(|(key, one)| (part(key_id, key), part(of, one)));
            return Tree::Record(Kind::Map, entries.collect());
        }
        Value::Struct(all) => {
            let of = |name: &str| node.field(name).map(|field| field.of);
            let fields = all.iter();
            let fields =
                fields.map(|(name, one)| (Tree::Leaf(Leaf::Text(name)), part(of(name), one)));
            return Tree::Record(Kind::Struct, fields.collect());
        }
        Value::Variant(name, content) => {
            let of = node.content(name);
            return Tree::Variant(name, content.as_ref().map(|one| Box::new(part(of, one))));
        }
    })
}
