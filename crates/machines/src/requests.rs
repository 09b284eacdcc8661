//! Decodes, routes and checks the commands and queries that clients send.

use {
    crate::{Error, Machine, Shard, Types, codec::Codec, panics, planted},
    bytes::Bytes,
    mosaik_primitives::{Datum, shape::Shape},
    postcard::ser_flavors::Size,
    serde::Serialize,
    std::sync::Arc,
};

/// Returns the key of a command or a query.
type KeyOf<D> = fn(&D) -> Option<&str>;

/// Runs the program's code for a request that changes nothing.
pub(crate) fn for_request<T>(code: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    panics::catch(code).unwrap_or_else(|panics::Panic { location, message }| {
        tracing::warn!(location, ?message, "the machine has panicked at a request");
        let why = format!("the machine has panicked at {location}");
        Err(Error::Invalid(why))
    })
}

pub(crate) fn decode_request<D: Datum>(codec: &Codec<D>, bytes: &[u8]) -> Result<D, Error> {
    // The program's decoder may panic. Its partial result is discarded.
    panics::catch(|| codec.decode_untrusted(bytes))
        .unwrap_or_else(|_| Err("decoding has panicked".to_owned()))
        .map_err(|why| Error::WrongType(format!("the machine cannot decode the request: {why}")))
}

/// Decodes a command whose bytes can go into the log as they are. Any other command is decoded by
/// its shape and encoded again, which also explains what is wrong with it.
fn decode_plain<D: Datum + Serialize>(codec: &Codec<D>, bytes: &[u8]) -> Option<D> {
    let decode = || codec.decode(bytes).ok();
    let decoded = panics::catch(|| codec.is_plain(bytes).then(decode)?).ok()??;
    // The machine may store the command's values, so they must be serializable too.
    let size = postcard::serialize_with_flavor(&decoded, Size::default());
    (size == Ok(bytes.len())).then_some(decoded)
}

pub(crate) fn route<D: Datum>(
    shape: &Arc<Shape>,
    key: KeyOf<D>,
    bytes: &[u8],
    count: u32,
) -> Result<Option<Shard>, Error> {
    let request = decode_request(&Codec::new(shape), bytes)?;
    for_request(|| Ok(key(&request).map(|key| Shard::of(key, count))))
}

pub(crate) fn check_key(key: Option<&str>, shard: Shard) -> Result<(), Error> {
    let is_foreign = |key: &&str| shard.count > 1 && Shard::of(key, shard.count) != shard;
    match key.filter(is_foreign) {
        Some(key) if !planted("takes-any-key") => Err(Error::WrongShard {
            key: key.chars().take(100).collect(),
        }),
        _ => Ok(()),
    }
}

pub(crate) fn check_commands<M: Machine>(
    types: &Types,
    shard: Shard,
    commands: &mut [Result<Bytes, Error>],
) {
    let codec = Codec::<M::Command>::new(types.command());
    for command in commands {
        if let Ok(bytes) = command {
            *command = for_request(|| {
                if let Some(decoded) = decode_plain(&codec, bytes) {
                    return check_key(M::key(&decoded), shard).map(|()| bytes.clone());
                }
                let decoded = decode_request(&codec, bytes)?;
                check_key(M::key(&decoded), shard)?;
                codec.encode_request(&decoded, types.version())
            });
        }
    }
}
