//! [`Criteria`]: selects the items of a stream that a subscriber wants.
//!
//! A selection is a flat program in postfix order over tests of fields. Decoding and evaluating
//! criteria from a peer can therefore never nest deeper than [`MAX_DEPTH`]. Every value of the type
//! is well formed, no matter whether it was built, parsed or received. [`Criteria::check`] compares
//! it with a node's [`Limits`].

use {
    super::{
        fields::may_have,
        literal::Literal,
        predicate::{Predicate, Test},
        walk::{Outcomes, Walk},
    },
    bytes::Bytes,
    core::ops::{BitAnd, BitOr, Not},
    mosaik_primitives::{
        Datum, Limits,
        codec::{BoundedDecodeError, Versioned},
        shape::Shape,
    },
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
};

/// The maximum depth of the stack of booleans that evaluates criteria, which is stored in a `u64`.
/// Criteria that are built in code or parsed from text need a depth of at most 32.
pub const MAX_DEPTH: usize = 64;
/// The longest path to a field, in segments.
pub const MAX_PATH_SEGMENTS: usize = 32;

/// A subscriber's filter for a stream, with an optional sampling rate and history length.
///
/// The default selects every new item. The producer evaluates the criteria and sends only the
/// selected items.
///
/// ```
/// use mosaik_protocol::subscription::Criteria;
/// # #[derive(serde::Serialize, serde::Deserialize)]
/// # struct Reading { site: String, celsius: f32 }
/// let built = Criteria::field("celsius").gt(30) & Criteria::field("site").is_in(["oslo", "rome"]);
/// let parsed: Criteria = r#"celsius > 30 and site in ["oslo", "rome"]"#.parse()?;
/// assert_eq!(built, parsed);
/// assert!(built.matches(&Reading { site: "rome".into(), celsius: 31.5 }));
/// # Ok::<(), mosaik_protocol::subscription::ParseCriteriaError>(())
/// ```
///
/// # Fields
///
/// Criteria see an item as serde would write it in a human-readable format such as JSON, with the
/// same field names. A path contains names for structs and maps, indices for sequences and tuples,
/// and the variant's name to reach an enum's data. The value of an enum itself is the name of its
/// variant. `Some` is transparent; `None`, unit and a missing field are null.
///
/// If a datum has its own encoding instead of serde's, its fields are unknown. Criteria that test
/// any field then select no item of that type, even if the test is negated.
///
/// # Comparisons
///
/// There are four kinds of values: null, booleans, numbers, and text or bytes. If a field and the
/// constant are of different kinds, `ne` is true and every other comparison is false. A missing
/// field is null, so only [`Literal::NULL`] equals it. Numbers are compared by value across types:
/// integers with floats exactly, and an `f32` in single precision. NaN equals nothing.
///
/// # Text
///
/// ```text
/// criteria := [ any ] [ "sample" COUNT "/" COUNT ] [ "last" COUNT ]
/// any      := all { ("or" | "||") all }
/// all      := one { ("and" | "&&") one }
/// one      := { "not" | "!" } ( "(" any ")" | "true" | "false" | path [ test ] )
/// test     := ( "==" | "=" | "!=" | "<" | "<=" | ">" | ">=" | "has" ) literal
///           | [ "not" ] "in" "[" { literal "," } [ literal ] "]"
/// path     := "." | ( name | "." name | "." INDEX ) { "." name | "." INDEX }
/// name     := letters, digits, "_" and "-" | "`" any text "`"
/// literal  := number | "text" | 'text' | x"hex" | true | false | null | inf | nan
/// ```
///
/// A path without a test selects items in which the field is true. The path `.` is the item itself.
/// Write names that are keywords, or that contain other characters, in backquotes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Criteria {
    /// The field tests, sorted and without duplicates. The program uses every one of them.
    tests: Vec<Test>,
    /// The boolean expression in postfix order. An empty program selects everything.
    program: Vec<Op>,
    sampling: Sampling,
    last: u64,
}

/// An instruction of the postfix program. Part of the wire format: add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Op {
    /// The result of the test with this index.
    Test(u32),
    And,
    Or,
    Not,
    Always,
}

/// Keeps `keep` of every `of` selected items, evenly spread and starting with the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Sampling {
    pub(super) keep: u32,
    pub(super) of: u32,
}

impl Default for Sampling {
    fn default() -> Self {
        Self { keep: 1, of: 1 }
    }
}

/// Why criteria are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CriteriaError {
    /// The selection exceeds [`Limits::criteria_nodes`].
    #[error("the selection has {nodes} nodes, the limit is {max}")]
    TooManyNodes {
        /// The number of operators, tests and set members.
        nodes: usize,
        /// The maximum number of operators, tests and set members.
        max: usize,
    },
    /// A path is longer than [`MAX_PATH_SEGMENTS`].
    #[error("a path has {segments} segments, the limit is {max}")]
    PathTooLong {
        /// The number of segments in the path.
        segments: usize,
        /// The maximum number of segments in a path.
        max: usize,
    },
    /// The sampling rate is invalid: `keep` is greater than `of`, or `of` is zero.
    #[error("cannot keep {keep} of every {of} items")]
    Sampling {
        /// The number of items to keep.
        keep: u32,
        /// The sampling period: `keep` items are kept out of every `of`.
        of: u32,
    },
    /// The selection nests deeper than [`MAX_DEPTH`].
    #[error("the selection nests deeper than {MAX_DEPTH}")]
    TooDeep,
    /// Decoded criteria are not a valid expression. This cannot happen to criteria built in code.
    #[error("malformed selection: {0}")]
    Malformed(&'static str),
    /// The bytes do not encode criteria.
    #[error(transparent)]
    Encoding(#[from] BoundedDecodeError),
}

/// A field to compare with a value. Created by [`Criteria::field`].
#[derive(Clone, Debug)]
pub struct Field {
    path: Vec<String>,
}

impl Field {
    fn test(self, predicate: Predicate) -> Criteria {
        Criteria {
            tests: vec![Test {
                path: self.path,
                predicate,
            }],
            program: vec![Op::Test(0)],
            ..Criteria::default()
        }
    }

    /// The field `name` inside this field. The name can contain dots.
    #[must_use]
    pub fn child(mut self, name: impl Into<String>) -> Self {
        self.path.push(name.into());
        self
    }

    /// The field equals `value`. [`Literal::NULL`] equals a missing or null field.
    pub fn eq(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Eq(value.into()))
    }

    /// The field differs from `value`, or is missing.
    pub fn ne(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Ne(value.into()))
    }

    /// The field is less than `value`.
    pub fn lt(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Lt(value.into()))
    }

    /// The field is less than or equal to `value`.
    pub fn le(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Le(value.into()))
    }

    /// The field is greater than `value`.
    pub fn gt(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Gt(value.into()))
    }

    /// The field is greater than or equal to `value`.
    pub fn ge(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Ge(value.into()))
    }

    /// The field equals one of `values`.
    pub fn is_in<T: Into<Literal>>(self, values: impl IntoIterator<Item = T>) -> Criteria {
        self.test(Predicate::one_of(
            values.into_iter().map(Into::into).collect(),
        ))
    }

    /// The field is a sequence, and one of its elements equals `value`.
    pub fn has(self, value: impl Into<Literal>) -> Criteria {
        self.test(Predicate::Has(value.into()))
    }
}

impl Criteria {
    /// The field at a path with dots, such as `"position.altitude"` or `"samples.0"`. The empty
    /// path is the item itself. For names that contain a dot, use [`Field::child`].
    pub fn field(path: &str) -> Field {
        let path = path.split('.').filter(|segment| !segment.is_empty());
        Field {
            path: path.map(str::to_owned).collect(),
        }
    }

    /// Selects items that both criteria select. Sampling and history come from `self`, or from
    /// `other` if `self` has none.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        self.combine(other, Op::And)
    }

    /// Selects items that at least one of the criteria selects. Sampling and history come from
    /// `self`, or from `other` if `self` has none.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        self.combine(other, Op::Or)
    }

    /// Selects the items that these criteria do not select. Sampling and history do not change.
    #[must_use]
    pub fn negate(mut self) -> Self {
        if self.program.is_empty() {
            self.program.push(Op::Always);
        }
        self.program.push(Op::Not);
        self
    }

    /// Keeps only `keep` of every `of` selected items, evenly spread and starting with the first.
    /// Sampling is not random: the producer counts the items of each subscription, so subscriptions
    /// that select the same items get the same sample.
    ///
    /// `of` must not be zero, and `keep` must not exceed it; otherwise [`Criteria::check`] fails.
    #[must_use]
    pub const fn sample(mut self, keep: u32, of: u32) -> Self {
        self.sampling = Sampling { keep, of };
        self
    }

    /// Keeps only one of every `of` selected items, starting with the first.
    #[must_use]
    pub const fn one_in(self, of: u32) -> Self {
        self.sample(1, of)
    }

    /// Asks each producer for its last `count` selected items before the new ones. A producer sends
    /// those that it still has.
    #[must_use]
    pub const fn last(mut self, count: u64) -> Self {
        self.last = count;
        self
    }

    /// Returns the number of past items requested with [`Criteria::last`].
    pub const fn history(&self) -> u64 {
        self.last
    }

    /// Returns whether the criteria select every item, so that evaluation can be skipped.
    pub fn wants_everything(&self) -> bool {
        self.program.is_empty() && self.sampling.keep == self.sampling.of
    }

    /// Returns whether the criteria select `item`. This ignores sampling and history; see
    /// [`Selector`](super::Selector).
    pub fn matches<D: Datum>(&self, item: &D) -> bool {
        self.evaluate(|walk| item.inspect(walk).is_ok())
    }

    /// Like [`Criteria::matches`], for a serializable value that is not a [`Datum`].
    pub fn matches_value<T: Serialize + ?Sized>(&self, value: &T) -> bool {
        self.evaluate(|walk| value.serialize(walk).is_ok())
    }

    /// Checks the criteria against a node's limits. A producer does this before it accepts a
    /// subscriber, and a consumer before it contacts a producer.
    pub fn check(&self, limits: &Limits) -> Result<(), CriteriaError> {
        let nodes = self.nodes();
        if nodes > limits.criteria_nodes {
            return Err(CriteriaError::TooManyNodes {
                nodes,
                max: limits.criteria_nodes,
            });
        }
        self.check_form()
    }

    /// Returns the path of a tested field that no item of this shape has.
    #[doc(hidden)]
    pub fn unknown_field(&self, shape: &Shape) -> Option<String> {
        let mut paths = self.tests.iter().map(|test| &test.path);
        let unknown = paths.find(|path| !may_have(shape, path))?;
        Some(unknown.join("."))
    }

    /// Returns the number of operators, tests and set members in the selection.
    pub fn nodes(&self) -> usize {
        let members = |test: &Test| match &test.predicate {
            Predicate::In(set) => set.len(),
            _ => 0,
        };
        self.program.len() + self.tests.iter().map(members).sum::<usize>()
    }

    /// Encodes the criteria for another node. The encoding includes its version.
    pub fn to_wire(&self) -> Bytes {
        let wire = Wire {
            tests: self.tests.clone(),
            program: self.program.clone(),
            sampling: self.sampling,
            last: self.last,
        };
        wire.to_versioned()
            .expect("encoding fails only for sequences of unknown length")
    }

    /// Decodes the output of [`Criteria::to_wire`] and checks it against `limits`.
    pub fn from_wire(bytes: &[u8], limits: &Limits) -> Result<Self, CriteriaError> {
        let criteria = Self::from_wire_unlimited(bytes, limits.greeting_bytes)?;
        criteria.check(limits)?;
        Ok(criteria)
    }

    fn from_wire_unlimited(bytes: &[u8], max: usize) -> Result<Self, CriteriaError> {
        let Wire {
            tests,
            program,
            sampling,
            last,
        } = Wire::from_versioned(bytes, max)?;
        let criteria = Self {
            tests,
            program,
            sampling,
            last,
        };
        criteria.check_form()?;
        Ok(criteria)
    }

    pub(super) fn tests(&self) -> &[Test] {
        &self.tests
    }

    pub(super) fn program(&self) -> &[Op] {
        &self.program
    }

    pub(super) const fn sampling(&self) -> Sampling {
        self.sampling
    }

    pub(super) fn of_path(path: Vec<String>) -> Field {
        Field { path }
    }

    /// Returns criteria that select everything by means of an explicit `Op::Always`. The
    /// default criteria also select everything, but their program is empty and so cannot be an
    /// operand of an operator such as `Op::Or`.
    pub(super) fn always() -> Self {
        Self {
            program: vec![Op::Always],
            ..Self::default()
        }
    }

    /// Joins two criteria with `op`. The operators are commutative, so the operand that needs the
    /// deeper evaluation stack is placed first. The stack depth then grows only logarithmically
    /// with the size of the expression, and never reaches [`MAX_DEPTH`] in practice.
    fn combine(mut self, mut other: Self, op: Op) -> Self {
        let sampling = if self.sampling == Sampling::default() {
            other.sampling
        } else {
            self.sampling
        };
        let last = if self.last == 0 {
            other.last
        } else {
            self.last
        };
        // An empty program selects everything, so "and" reduces to the other operand.
        if op == Op::And && (self.program.is_empty() || other.program.is_empty()) {
            let part = if self.program.is_empty() { other } else { self };
            return Self {
                sampling,
                last,
                ..part
            };
        }
        for side in [&mut self, &mut other] {
            if side.program.is_empty() {
                side.program.push(Op::Always);
            }
        }
        let (first, second) = if depth(&other.program) > depth(&self.program) {
            (other, self)
        } else {
            (self, other)
        };
        let mut tests = [first.tests.as_slice(), second.tests.as_slice()].concat();
        tests.sort();
        tests.dedup();
        let renumber = |side: &Self, op: &Op| match *op {
            Op::Test(index) => {
                let test = &side.tests[index as usize];
                // Find the index of `test` in the merged list `tests`, which always contains it.
                Op::Test(tests.partition_point(|other| other < test) as u32)
            }
            other => other,
        };
        let mut program = Vec::with_capacity(first.program.len() + second.program.len() + 1);
        program.extend(first.program.iter().map(|op| renumber(&first, op)));
        program.extend(second.program.iter().map(|op| renumber(&second, op)));
        program.push(op);
        Self {
            tests,
            program,
            sampling,
            last,
        }
    }

    fn evaluate(&self, serialize: impl FnOnce(Walk<'_>) -> bool) -> bool {
        if self.program.is_empty() {
            return true;
        }
        let mut outcomes = Outcomes::of_absent(&self.tests);
        if !self.tests.is_empty() && !serialize(Walk::new(&self.tests, &mut outcomes)) {
            return false;
        }
        let mut stack = 0u64;
        for op in &self.program {
            stack = match *op {
                Op::Test(index) => stack << 1 | u64::from(outcomes.get(index as usize)),
                Op::Always => stack << 1 | 1,
                Op::Not => stack ^ 1,
                Op::And => stack >> 1 & (stack | !1),
                Op::Or => stack >> 1 | (stack & 1),
            };
        }
        stack & 1 == 1
    }

    /// Checks the invariants of the type, which decoded bytes may violate.
    fn check_form(&self) -> Result<(), CriteriaError> {
        let Sampling { keep, of } = self.sampling;
        if of == 0 || keep > of {
            return Err(CriteriaError::Sampling { keep, of });
        }
        for test in &self.tests {
            let segments = test.path.len();
            if segments > MAX_PATH_SEGMENTS {
                return Err(CriteriaError::PathTooLong {
                    segments,
                    max: MAX_PATH_SEGMENTS,
                });
            }
            if !test.predicate.is_canonical() {
                return Err(CriteriaError::Malformed(
                    "a set or number is not in normal form",
                ));
            }
        }
        if self.tests.windows(2).any(|pair| pair[0] >= pair[1]) {
            return Err(CriteriaError::Malformed("tests are not in order"));
        }
        let mut used = vec![false; self.tests.len()];
        for op in &self.program {
            if let Op::Test(index) = *op {
                *used
                    .get_mut(index as usize)
                    .ok_or(CriteriaError::Malformed("a test is missing"))? = true;
            }
        }
        if used.contains(&false) {
            return Err(CriteriaError::Malformed("a test is not used"));
        }
        check_stack(&self.program)
    }
}

/// Returns the stack depth needed to evaluate a well-formed program.
fn depth(program: &[Op]) -> usize {
    let (mut waiting, mut most) = (0, 0);
    for op in program {
        match op {
            Op::Test(_) | Op::Always => waiting += 1,
            Op::And | Op::Or => waiting -= 1,
            Op::Not => {}
        }
        most = most.max(waiting);
    }
    most
}

fn check_stack(program: &[Op]) -> Result<(), CriteriaError> {
    const STARVED: CriteriaError = CriteriaError::Malformed("an operator lacks an operand");
    let mut waiting = 0usize;
    for op in program {
        match op {
            Op::Test(_) | Op::Always => waiting += 1,
            Op::Not if waiting < 1 => return Err(STARVED),
            Op::And | Op::Or if waiting < 2 => return Err(STARVED),
            Op::And | Op::Or => waiting -= 1,
            Op::Not => {}
        }
        if waiting > MAX_DEPTH {
            return Err(CriteriaError::TooDeep);
        }
    }
    if waiting > 1 {
        return Err(CriteriaError::Malformed("an operand has no operator"));
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Wire {
    tests: Vec<Test>,
    program: Vec<Op>,
    sampling: Sampling,
    last: u64,
}

impl Versioned for Wire {
    const VERSION: u16 = 1;
}

impl Serialize for Criteria {
    /// Serializes as text in human-readable formats. Other formats get the opaque, versioned
    /// bytes of [`Criteria::to_wire`], so that the encoding of criteria can change without
    /// changing the format of the messages that contain them.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.to_wire().serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Criteria {
    /// The result is well formed, but not checked against any [`Limits`]. Call [`Criteria::check`]
    /// for that.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?
                .parse()
                .map_err(de::Error::custom)
        } else {
            let bytes = Bytes::deserialize(deserializer)?;
            Self::from_wire_unlimited(&bytes, bytes.len()).map_err(de::Error::custom)
        }
    }
}

impl BitAnd for Criteria {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        self.and(other)
    }
}

impl BitOr for Criteria {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        self.or(other)
    }
}

impl Not for Criteria {
    type Output = Self;

    fn not(self) -> Self {
        self.negate()
    }
}
