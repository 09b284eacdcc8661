//! The complete text form of a shape.
//!
//! ```text
//! type    = anything | nothing | bool | char | text | bytes | uuid | u8 | ... | f64
//!         | optional type | [type] | [type; length] | (type, ...) | map from type to type
//!         | strict? { field, ... } | enum { variant, ... } | Label = type | Label
//! field   = name (| alias)* : (default | required)? type
//! variant = name (: type)?
//! ```

use {
    super::{Field, Id, MAX_NODES, Node, Number, Record, Shape, ShapeError, Variant},
    crate::{
        dynamic::scanner::{Result, Scanner, is_in_word, put_string},
        encoding::MAX_DEPTH,
    },
    core::str::FromStr,
    std::collections::HashMap,
};

const LEAVES: [(&str, Node); 19] = [
    ("anything", Node::Any),
    ("nothing", Node::Unit),
    ("bool", Node::Bool),
    ("char", Node::Char),
    ("text", Node::Text),
    ("bytes", Node::Bytes),
    ("u8", Node::Number(Number::U8)),
    ("u16", Node::Number(Number::U16)),
    ("u32", Node::Number(Number::U32)),
    ("u64", Node::Number(Number::U64)),
    ("u128", Node::Number(Number::U128)),
    ("i8", Node::Number(Number::I8)),
    ("i16", Node::Number(Number::I16)),
    ("i32", Node::Number(Number::I32)),
    ("i64", Node::Number(Number::I64)),
    ("i128", Node::Number(Number::I128)),
    ("f32", Node::Number(Number::F32)),
    ("f64", Node::Number(Number::F64)),
    ("string", Node::Text),
];

const TYPES: &str = "a type (text, bool, u8 to u128, i8 to i128, f32, f64, char, bytes, anything, \
     nothing, optional T, [T], (T, U), map from K to V, { name: T } or enum { A, B: T })";

/// Parses the output of [`Shape::to_text`]. Keywords may be in any case.
impl FromStr for Shape {
    type Err = ShapeError;

    fn from_str(text: &str) -> core::result::Result<Self, ShapeError> {
        let mut parser = Parser {
            scanner: Scanner::new(text),
            nodes: Vec::new(),
            labels: HashMap::new(),
            uuids: Vec::new(),
        };
        parser.part(0).map_err(ShapeError)?;
        parser.scanner.end().map_err(ShapeError)?;
        Ok(Self::from_nodes(parser.nodes)?.with_uuids(&parser.uuids))
    }
}

struct Parser<'t> {
    scanner: Scanner<'t>,
    nodes: Vec<Node>,
    labels: HashMap<&'t str, Id>,
    uuids: Vec<Id>,
}

impl Parser<'_> {
    fn part(&mut self, depth: u16) -> Result<Id> {
        if depth == MAX_DEPTH || self.nodes.len() > MAX_NODES {
            return Err(self.scanner.error("the type is too large"));
        }
        let id = self.nodes.len() as Id;
        let word = self.scanner.peek_word();
        if let Some(labelled) = self.labels.get(word).copied() {
            self.scanner.word();
            return Ok(labelled);
        }
        // Reserve the place first, so that the root is 0 and a type can refer to itself.
        self.nodes.push(Node::Tuple(Vec::new()));
        let mut node = self.node(depth + 1)?;
        let is_labelled = node.is_none();
        if is_labelled {
            let unknown = self.scanner.expected(TYPES);
            if self.scanner.word().is_empty() || !self.scanner.eat('=') {
                // Not a keyword, because `Uuid` is a valid label.
                if word.eq_ignore_ascii_case("uuid") {
                    self.nodes[usize::from(id)] = Node::Bytes;
                    self.uuids.push(id);
                    return Ok(id);
                }
                return Err(unknown);
            }
            self.labels.insert(word, id);
            node = self.node(depth + 1)?;
        }
        let node = node.ok_or_else(|| self.scanner.expected(TYPES))?;
        // Share simple nodes as the shapes of Rust types do, so that equal layouts are recognized.
        if !is_labelled
            && is_simple(&self.nodes, &node)
            && let Some(known) = self.nodes.iter().position(|known| *known == node)
            && !self.uuids.contains(&(known as Id))
        {
            self.nodes.truncate(id.into());
            return Ok(known as Id);
        }
        self.nodes[usize::from(id)] = node;
        Ok(id)
    }

    /// Parses a type, or returns `None` if a label or something unknown comes next.
    fn node(&mut self, depth: u16) -> Result<Option<Node>> {
        if let Some((_, leaf)) = LEAVES.iter().find(|(name, _)| self.keyword(name)) {
            return Ok(Some(leaf.clone()));
        }
        Ok(Some(if self.keyword("optional") {
            // A field within the type may refer to it, and must see that it is optional.
            let id = self.nodes.len() - 1;
            self.nodes[id] = Node::Option(id as Id);
            Node::Option(self.part(depth)?)
        } else if self.keyword("map") {
            self.expect_keyword("from")?;
            let key = self.part(depth)?;
            self.expect_keyword("to")?;
            Node::Map(key, self.part(depth)?)
        } else if self.keyword("enum") {
            Node::Enum(self.list('{', '}', |parser| parser.variant(depth))?)
        } else if self.keyword("strict") {
            self.record(depth, true)?
        } else if self.scanner.peek() == Some('{') {
            self.record(depth, false)?
        } else if self.scanner.peek() == Some('(') {
            Node::Tuple(self.list('(', ')', |parser| parser.part(depth))?)
        } else if self.scanner.eat('[') {
            self.sequence(depth)?
        } else {
            return Ok(None);
        }))
    }

    fn sequence(&mut self, depth: u16) -> Result<Node> {
        let of = self.part(depth)?;
        let mut node = Node::Seq(of);
        if self.scanner.eat(';') {
            let len = self.scanner.peek_word().parse();
            node = Node::Array(len.map_err(|_| self.scanner.expected("a length"))?, of);
            self.scanner.word();
        }
        self.scanner.expect(']')?;
        Ok(node)
    }

    fn record(&mut self, depth: u16, is_strict: bool) -> Result<Node> {
        let fields = self.list('{', '}', |parser| parser.field(depth))?;
        Ok(Node::Struct(Record { fields, is_strict }))
    }

    fn field(&mut self, depth: u16) -> Result<Field> {
        let name = self.name()?;
        let mut aliases = Vec::new();
        while self.scanner.eat('|') {
            aliases.push(self.name()?);
        }
        self.scanner.expect(':')?;
        let has_default = self.keyword("default");
        let is_required = !has_default && self.keyword("required");
        let of = self.part(depth)?;
        let is_optional = matches!(self.nodes[usize::from(of)], Node::Option(_));
        Ok(Field {
            name,
            aliases,
            of,
            is_required: is_required || !(has_default || is_optional),
            may_have_default: false,
        })
    }

    fn variant(&mut self, depth: u16) -> Result<Variant> {
        let name = self.name()?;
        let of = self.scanner.eat(':').then(|| self.part(depth));
        Ok(Variant::new(name, of.transpose()?))
    }

    fn name(&mut self) -> Result<Box<str>> {
        match self.scanner.word() {
            "" if self.scanner.peek() == Some('"') => Ok(self.scanner.string()?.into()),
            "" => Err(self.scanner.expected("a name")),
            word => Ok(word.into()),
        }
    }

    fn list<T>(
        &mut self,
        open: char,
        close: char,
        element: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.scanner.expect(open)?;
        let mut elements = Vec::new();
        while !self.scanner.eat(close) {
            elements.push(element(self)?);
            if !self.scanner.eat(',') && self.scanner.peek() != Some(close) {
                return Err(self.scanner.expected(format_args!("`,` or `{close}`")));
            }
        }
        Ok(elements)
    }

    /// Consumes `keyword` if it comes next.
    fn keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.scanner.peek_word().eq_ignore_ascii_case(keyword);
        if is_next {
            self.scanner.word();
        }
        is_next
    }

    fn expect_keyword(&mut self, keyword: &str) -> Result<()> {
        if self.keyword(keyword) {
            return Ok(());
        }
        Err(self.scanner.expected(format_args!("`{keyword}`")))
    }
}

/// Returns `true` if `node` is written in full wherever it occurs, because its text is short.
fn is_simple(nodes: &[Node], node: &Node) -> bool {
    let is_leaf = |node: &Node| LEAVES.iter().any(|(_, leaf)| leaf == node);
    !matches!(node, Node::Tuple(_) | Node::Struct(_) | Node::Enum(_))
        && node.parts().all(|id| is_leaf(&nodes[usize::from(id)]))
}

enum Piece {
    Text(String),
    Part(Id),
}

impl Shape {
    /// Returns the complete description of the type, which `str::parse` reads back:
    /// `{ site: text, celsius: f64, note: optional text }`.
    ///
    /// A type that is used more than once gets a label, as in `T1 = { children: [T1] }`. The parsed
    /// shape describes the same values, but its nodes may be in another order. A type that is nested
    /// more than 256 deep cannot be parsed.
    pub fn to_text(&self) -> String {
        let mut uses = vec![0_usize; self.nodes.len()];
        let mut found: Vec<Id> = vec![0];
        while let Some(id) = found.pop() {
            uses[usize::from(id)] += 1;
            if uses[usize::from(id)] == 1 {
                found.extend(self.node(id).parts());
            }
        }
        let (mut text, mut labels) = (String::new(), HashMap::<Id, String>::new());
        // A peer's shape may be thousands of levels deep, so this does not recurse.
        let mut pieces = vec![Piece::Part(0)];
        while let Some(piece) = pieces.pop() {
            match piece {
                Piece::Text(piece) => text.push_str(&piece),
                Piece::Part(id) if labels.contains_key(&id) => text.push_str(&labels[&id]),
                Piece::Part(id) => {
                    if uses[usize::from(id)] > 1 && !is_simple(&self.nodes, self.node(id)) {
                        let label = format!("T{}", labels.len() + 1);
                        text.extend([&label, " = "]);
                        labels.insert(id, label);
                    }
                    pieces.extend(self.pieces(id).into_iter().rev());
                }
            }
        }
        text
    }

    fn pieces(&self, id: Id) -> Vec<Piece> {
        let text = |text: &str| Piece::Text(text.to_owned());
        let list = |open: &str, close: &str, elements: Vec<(String, Option<Id>)>| {
            let mut pieces = vec![text(open)];
            for (at, (before, of)) in elements.into_iter().enumerate() {
                pieces.extend([text(if at == 0 { "" } else { ", " }), Piece::Text(before)]);
                pieces.extend(of.map(Piece::Part));
            }
            pieces.push(text(close));
            pieces
        };
        match self.node(id) {
            Node::Option(of) => vec![text("optional "), Piece::Part(*of)],
            Node::Seq(of) => vec![text("["), Piece::Part(*of), text("]")],
            Node::Array(len, of) => vec![text("["), Piece::Part(*of), text(&format!("; {len}]"))],
            Node::Map(key, of) => {
                vec![
                    text("map from "),
                    Piece::Part(*key),
                    text(" to "),
                    Piece::Part(*of),
                ]
            }
            Node::Tuple(of) => list(
                "(",
                ")",
                of.iter().map(|of| (String::new(), Some(*of))).collect(),
            ),
            Node::Struct(record) => {
                let open = if record.is_strict { "strict { " } else { "{ " };
                let fields = record.fields.iter();
                list(
                    open,
                    " }",
                    fields.map(|one| (self.head(one), Some(one.of))).collect(),
                )
            }
            Node::Enum(variants) => {
                let head = |one: &Variant| name(&one.name) + one.of.map_or("", |_| ": ");
                list(
                    "enum { ",
                    " }",
                    variants.iter().map(|one| (head(one), one.of)).collect(),
                )
            }
            _ => vec![Piece::Text(self.part(id).to_string())],
        }
    }

    /// Returns the text of a field up to its type.
    fn head(&self, field: &Field) -> String {
        let names = [&field.name].into_iter().chain(&field.aliases);
        let names: Vec<String> = names.map(|one| name(one)).collect();
        let presence = match (field.is_required, self.node(field.of)) {
            (true, Node::Option(_)) => "required ",
            (true, _) | (false, Node::Option(_)) => "",
            (false, _) => "default ",
        };
        format!("{}: {presence}", names.join(" | "))
    }
}

fn name(name: &str) -> String {
    if !name.is_empty() && name.chars().all(is_in_word) {
        return name.to_owned();
    }
    let mut quoted = String::new();
    put_string(&mut quoted, name);
    quoted
}
