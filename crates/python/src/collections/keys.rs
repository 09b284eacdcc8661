//! Looks up many keys of a map or a queue at once.

use {
    crate::{codec::Data, failure::Result},
    futures::{StreamExt, TryStreamExt, stream},
    mosaik::{collections::Error, dynamic::Value},
};

const MAX_CONCURRENT_LOOKUPS: usize = 256;

/// Returns the result of `contains` for each key, in order.
pub(super) async fn contains_each<F: Future<Output = core::result::Result<bool, Error<()>>>>(
    keys: Vec<Data>,
    contains: impl Fn(Value) -> F,
) -> Result<Vec<bool>> {
    let lookups: Vec<_> = keys.into_iter().map(|key| contains(key.0)).collect();
    let found = stream::iter(lookups).buffered(MAX_CONCURRENT_LOOKUPS);
    Ok(found.try_collect().await?)
}
