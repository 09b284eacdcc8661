//! [`Types`]: the shapes of one version of a machine, and the [`Codec`] that converts a build's
//! values to and from them.

use {
    crate::{
        Error, Machine,
        context::Hashed,
        entry::MAX_COMMAND_BYTES,
        extension,
        fingerprint::{Fingerprint, fingerprint},
        planted,
    },
    bytes::Bytes,
    core::{
        any::{TypeId, type_name},
        fmt,
        marker::PhantomData,
    },
    mosaik_primitives::{Datum, Digest, dynamic::Value, shape::Shape},
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
    std::sync::Arc,
};

/// Decoding ends at 256 levels. A state or an output that contains a command's value must stay below that.
const MAX_REQUEST_DEPTH: u32 = 64;

/// One version of a machine, with the shapes of its types. Cheap to clone.
#[derive(Clone)]
pub struct Types(Arc<Inner>);

struct Inner {
    version: u32,
    id: u64,
    shapes: [Arc<Shape>; 6],
    /// The shapes as they were first encoded, so that all releases compute the same `id`.
    wires: [Bytes; 6],
}

impl Types {
    pub(crate) fn of<M: Machine>() -> Result<Self, Error> {
        fn wire<D: Datum>() -> Result<Bytes, Error> {
            let shape = Shape::of::<D>().ok_or_else(|| {
                Error::Invalid(format!(
                    "the type {} has no shape, so other versions could not read it; derive `Deserialize`",
                    type_name::<D>()
                ))
            })?;
            Ok(shape.to_marked_wire())
        }
        let wires = [
            wire::<M>()?,
            wire::<M::Command>()?,
            wire::<M::Outcome>()?,
            wire::<M::Query>()?,
            wire::<M::Answer>()?,
            wire::<M::Output>()?,
        ];
        Self::new(M::VERSION, wires).ok_or_else(|| {
            Error::Invalid(format!("the types of {} are too large", type_name::<M>()))
        })
    }

    fn new(version: u32, wires: [Bytes; 6]) -> Option<Self> {
        let shapes = wires
            .iter()
            .map(|wire| Shape::from_wire(wire).map(Arc::new));
        let shapes = shapes.collect::<Result<Vec<_>, _>>().ok()?;
        let start = Digest::hash(&version.to_le_bytes());
        let digest = wires.iter().fold(start, |digest, wire| digest.derive(wire));
        Some(Self(Arc::new(Inner {
            version,
            id: u64::from_le_bytes(*digest.as_bytes().first_chunk()?),
            shapes: shapes.try_into().ok()?,
            wires,
        })))
    }

    /// Returns the version's number.
    pub fn version(&self) -> u32 {
        self.0.version
    }

    /// Identifies the version together with its shapes, because two forks may give one number
    /// different types.
    #[doc(hidden)]
    pub fn id(&self) -> u64 {
        self.0.id
    }

    pub(crate) fn state(&self) -> &Arc<Shape> {
        &self.0.shapes[0]
    }

    /// Returns the shape of the commands.
    pub fn command(&self) -> &Arc<Shape> {
        &self.0.shapes[1]
    }

    /// Returns the shape of the commands' outcomes.
    pub fn outcome(&self) -> &Arc<Shape> {
        &self.0.shapes[2]
    }

    /// Returns the shape of the queries.
    pub fn query(&self) -> &Arc<Shape> {
        &self.0.shapes[3]
    }

    /// Returns the shape of the queries' answers.
    pub fn answer(&self) -> &Arc<Shape> {
        &self.0.shapes[4]
    }

    /// Returns the shape of the outputs.
    pub fn output(&self) -> &Arc<Shape> {
        &self.0.shapes[5]
    }
}

impl PartialEq for Types {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

impl Eq for Types {}

impl fmt::Debug for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Types")
            .field("version", &self.version())
            .finish_non_exhaustive()
    }
}

#[doc(hidden)]
impl Serialize for Types {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.0.version, &self.0.wires).serialize(serializer)
    }
}

#[doc(hidden)]
impl<'de> Deserialize<'de> for Types {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (version, wires) = Deserialize::deserialize(deserializer)?;
        Self::new(version, wires).ok_or_else(|| de::Error::custom("a shape is invalid"))
    }
}

/// Converts values of the type `D` to and from one of a version's shapes, by name.
pub struct Codec<D> {
    shape: Arc<Shape>,
    /// Whether `D` has exactly this shape, so that its values need no conversion.
    is_own: bool,
    datum: PhantomData<fn(D) -> D>,
}

impl<D> fmt::Debug for Codec<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Codec").field(&self.shape).finish()
    }
}

impl<D: Datum> Codec<D> {
    /// Creates the codec for values of `shape`.
    pub fn new(shape: &Arc<Shape>) -> Self {
        Self {
            is_own: Shape::of::<D>().is_some_and(|own| own.nodes() == shape.nodes()),
            shape: Arc::clone(shape),
            datum: PhantomData,
        }
    }

    fn is_dynamic() -> bool {
        TypeId::of::<D>() == TypeId::of::<Value>()
    }

    /// Fails unless `D` decodes every value of the shape.
    pub(crate) fn check_reads(&self) -> Result<(), String> {
        let own = Shape::of::<D>().ok_or("the type has no shape")?;
        own.reads(&self.shape)
            .map(drop)
            .map_err(|why| why.to_string())
    }

    /// Fails unless `D` writes and hashes its values as a type with the shape does.
    pub(crate) fn check_extends(&self) -> Result<(), String> {
        if self.is_own || planted("trusts-changed-types") {
            return Ok(());
        }
        let own = Shape::of::<D>().ok_or("the type has no shape")?;
        extension::check(&own, &self.shape)
    }

    /// Fails unless `D` decodes the values of the shape, apart from those of variants that `D` lacks.
    pub fn check_mostly_reads(&self, what: &str) -> Result<(), Error> {
        if self.is_own
            || Shape::of::<D>().is_some_and(|own| own.lacks_only_variants_of(&self.shape))
        {
            return Ok(());
        }
        self.check_reads().map_err(|why| {
            Error::WrongType(format!(
                "{} cannot read the machine's {what}: {why}",
                type_name::<D>()
            ))
        })
    }

    /// Decodes a value that a member has encoded.
    pub fn decode(&self, bytes: &[u8]) -> Result<D, String> {
        if self.is_own || planted("decodes-by-position") {
            D::decode_from(None, bytes).map_err(|why| why.to_string())
        } else {
            self.decode_untrusted(bytes)
        }
    }

    /// Like [`decode`](Self::decode), with limits on nesting, and without trailing bytes.
    pub(crate) fn decode_untrusted(&self, bytes: &[u8]) -> Result<D, String> {
        D::decode_as(&self.shape, &self.shape, bytes).map_err(|why| why.to_string())
    }

    /// Returns the bytes that a type with the shape would write. Fails if that loses anything.
    pub(crate) fn encode(&self, value: &D) -> Result<Bytes, String> {
        if Self::is_dynamic() {
            return value.encode_as(&self.shape).map_err(|why| why.to_string());
        }
        let bytes = self.encode_large(value)?;
        if self.is_own {
            return Ok(bytes);
        }
        // Sizes count towards replicated limits, so they must not depend on the build.
        let named = self.shape.decode(&bytes).map_err(|why| why.to_string())?;
        self.shape
            .encode_value(&named)
            .map_err(|why| why.to_string())
    }

    /// Like [`encode`](Self::encode), without a limit on the size. The bytes may contain names.
    pub(crate) fn encode_large(&self, value: &D) -> Result<Bytes, String> {
        if self.is_own {
            return value.encode().map_err(|_| value.why_refused());
        }
        let ignored = fingerprint(value, &self.shape)?.ignored;
        let bytes = value
            .encode_pruned(&self.shape)
            .map_err(|_| value.why_refused())?;
        if ignored.is_empty() || planted("drops-new-fields") {
            return Ok(bytes);
        }
        let own = Shape::of::<D>().ok_or("the type has no shape")?;
        let whole = |value: &D| fingerprint(value, &own).map(|whole| whole.hash);
        let read = self.decode_untrusted(&bytes)?;
        if whole(&read)? == whole(value)? {
            return Ok(bytes);
        }
        Err(match ignored[..] {
            [name] => format!("the new field {name:?} does not have its default value"),
            _ => format!("one of the new fields {ignored:?} does not have its default value"),
        })
    }

    pub(crate) fn fingerprint(&self, value: &D) -> Result<Fingerprint, String> {
        fingerprint(value, &self.shape)
    }

    pub(crate) fn encode_with_fingerprint(&self, value: &D) -> Result<Hashed, String> {
        Ok(Hashed {
            bytes: self.encode(value)?,
            fingerprint: self.fingerprint(value)?.hash,
        })
    }

    /// Encodes a command or a query for the `active` version.
    pub fn encode_request(&self, value: &D, active: u32) -> Result<Bytes, Error> {
        let bytes = self.encode(value).map_err(|reason| {
            let own = Shape::of::<D>().filter(|_| !Self::is_dynamic() && !self.is_own);
            // A type that reads all of the version's values may be that of a later version.
            if own.is_some_and(|own| own.reads(&self.shape).is_ok()) {
                Error::NotInVersion { active, reason }
            } else {
                Error::WrongType(format!(
                    "the value does not fit version {active} of the machine: {reason}"
                ))
            }
        })?;
        if bytes.len() > MAX_COMMAND_BYTES {
            return Err(Error::TooLarge {
                bytes: bytes.len() as u64,
                max: MAX_COMMAND_BYTES as u64,
            });
        }
        let is_too_deep = |found: Fingerprint| found.depth > MAX_REQUEST_DEPTH;
        if self.fingerprint(value).is_ok_and(is_too_deep) {
            return Err(Error::Invalid(format!(
                "the request is nested more than {MAX_REQUEST_DEPTH} deep"
            )));
        }
        Ok(bytes)
    }
}
