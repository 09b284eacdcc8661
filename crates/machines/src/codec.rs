//! [`Codec`]: converts a build's values to and from the shapes of a version.

use {
    crate::{
        Error,
        context::Hashed,
        entry::MAX_COMMAND_BYTES,
        extension,
        fingerprint::{Fingerprint, fingerprint},
        outline, planted,
    },
    bytes::{Bytes, BytesMut},
    core::{
        any::{TypeId, type_name},
        fmt,
        marker::PhantomData,
    },
    mosaik_primitives::{Datum, datum::has_names, dynamic::Value, shape::Shape},
    std::sync::Arc,
    xxhash_rust::xxh3::xxh3_64,
};

/// Decoding ends at 256 levels. A state or an output that contains a command's value must stay below that.
const MAX_REQUEST_DEPTH: u32 = 64;
const MAX_DESCRIBED_CHARS: usize = 100;

/// Converts values of the type `D` to and from one of a version's shapes, by name.
pub struct Codec<D> {
    shape: Arc<Shape>,
    /// Whether `D` has exactly this shape, so that its values need no conversion.
    is_own: bool,
    /// Whether equal values have equal compact encodings.
    is_canonical: bool,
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
            is_canonical: outline::is_canonical(shape),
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

    /// Returns whether [`decode`](Self::decode) is safe for a client's bytes, and any other build
    /// would read them by their shape.
    pub(crate) fn is_plain(&self, bytes: &[u8]) -> bool {
        self.is_own
            && bytes.len() <= MAX_COMMAND_BYTES
            && (outline::is_plain(&self.shape, bytes) || planted("trusts-own-decoding"))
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
        self.without_names(&bytes)
    }

    /// Sizes count towards replicated limits, so they must not depend on the build.
    fn without_names(&self, bytes: &[u8]) -> Result<Bytes, String> {
        let named = self.shape.decode(bytes).map_err(|why| why.to_string())?;
        self.shape
            .encode_value(&named)
            .map_err(|why| why.to_string())
    }

    /// Fails if the shape cannot express a value's numbers or variants.
    #[inline]
    pub(crate) fn check_fits(&self, value: &D) -> Result<(), String> {
        if self.is_own {
            return Ok(());
        }
        self.fingerprint(value).map(drop)
    }

    /// Appends a table's value to `out`, and returns a hash that is the same in every build.
    #[inline]
    pub(crate) fn append(&self, value: &D, out: &mut BytesMut) -> Result<u64, String> {
        let start = out.len();
        if self.is_own {
            value.encode_into(out).map_err(|_| value.why_refused())?;
            if self.is_canonical && has_names(&out[start..]) {
                let named = out.split_off(start);
                out.extend_from_slice(&self.without_names(&named)?);
            }
        } else {
            out.extend_from_slice(&self.encode(value)?);
        }
        if self.is_canonical && !has_names(&out[start..]) {
            return Ok(xxh3_64(&out[start..]));
        }
        Ok(self.fingerprint(value)?.hash)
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

    /// Returns the start of a value's JSON, for a message.
    pub(crate) fn describe(&self, value: &D) -> String {
        let decode = |bytes: Bytes| self.shape.decode(&bytes).map_err(|why| why.to_string());
        let json = self.encode(value).and_then(decode);
        let mut text = json.map_or_else(|why| format!("({why})"), |json| json.to_json());
        if let Some((end, _)) = text.char_indices().nth(MAX_DESCRIBED_CHARS) {
            text.replace_range(end.., "…");
        }
        text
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
        if !outline::is_plain(&self.shape, &bytes) && self.fingerprint(value).is_ok_and(is_too_deep)
        {
            return Err(Error::Invalid(format!(
                "the request is nested more than {MAX_REQUEST_DEPTH} deep"
            )));
        }
        Ok(bytes)
    }
}
