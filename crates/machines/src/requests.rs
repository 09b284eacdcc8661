//! Decodes, routes and checks the commands and queries that clients send.

use {
    crate::{Error, Machine, Shard, Types, panics, planted, types::Codec},
    bytes::Bytes,
    mosaik_primitives::{Datum, shape::Shape},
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
                let decoded = decode_request(&codec, bytes)?;
                check_key(M::key(&decoded), shard)?;
                codec.encode_request(&decoded, types.version())
            });
        }
    }
}
