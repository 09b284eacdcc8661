//! Macros that declare identifiers, streams, functions and collections.
//!
//! Each passes `$crate` to a procedural macro, so that the expansion works if the crate is renamed.

/// A [`UniqueId`](crate::UniqueId) from a string literal, computed at compile time: exactly 64
/// hexadecimal characters are decoded, all other text is hashed with blake3.
///
/// ```
/// const ORDERS: mosaik::UniqueId = mosaik::unique_id!("orders");
/// assert_eq!(ORDERS, mosaik::UniqueId::from("orders"));
/// ```
#[macro_export]
macro_rules! unique_id {
    ($($input:tt)*) => {
        $crate::__unique_id_impl!($crate; $($input)*)
    };
}

/// The short name of [`unique_id!`](crate::unique_id).
#[macro_export]
macro_rules! id {
    ($($input:tt)*) => {
        $crate::__unique_id_impl!($crate; $($input)*)
    };
}

/// Declares a stream: a type that opens its producers and consumers.
///
/// ```
/// mosaik::stream! {
///     /// Temperatures, degrees Celsius.
///     pub Readings = f64, "weather.readings",
///     producer require: |peer| peer.tags().contains(&mosaik::Tag::from("station")),
///     disconnect_lagging: false,
///     online_when: |c| c.minimum_of(2),
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis [producer|consumer] Name[<generics>] = Datum [, "id" | id_expr]
/// [, [producer|consumer] key: expr]*`. Without an id, the stream is named by the type of its
/// datum. `producer` or `consumer` in front of the name declares that side only; keys of the
/// other side then have no effect.
///
/// | key | value | set on |
/// |---|---|---|
/// | `require` | `Fn(&PeerInfo) -> bool` | the side opposite to the one named, or both |
/// | `require_ticket` | a `TicketValidator` | the side opposite to the one named, or both |
/// | `online_when` | `Fn(ChannelConditions) -> ChannelConditions` | the side named, or both |
/// | `max_consumers`, `buffer_size` | `usize` | the producer |
/// | `disconnect_lagging` | `bool` | the producer |
/// | `resume_window` | `Duration` | the producer |
/// | `criteria` | `Criteria` | the consumer |
/// | `backoff` | a backoff policy | the consumer |
///
/// A side prefix on `require` or `require_ticket` names the side that must meet the requirement.
/// The other side enforces it.
///
/// The type implements [`StreamProducer`](crate::streams::StreamProducer) and
/// [`StreamConsumer`](crate::streams::StreamConsumer). If this node already has a producer for the
/// stream, opening another returns the existing producer.
#[macro_export]
macro_rules! stream {
    ($($input:tt)*) => {
        $crate::__stream_impl! { $crate; $($input)* }
    };
}

/// Declares a function: a type that opens its handlers and callers.
///
/// ```
/// # #[derive(serde::Serialize, serde::Deserialize)] pub struct Letter;
/// # #[derive(serde::Serialize, serde::Deserialize)] pub struct Refusal;
/// mosaik::function! {
///     /// Prints a letter, and says how many pages it has.
///     pub Print = Letter -> Result<u32, Refusal>, "office.print",
///     handler require: |peer| peer.tags().contains(&mosaik::Tag::from("printer")),
///     timeout: std::time::Duration::from_secs(5),
///     max_concurrent: 1,
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis [handler|caller] Name[<generics>] = Request -> Answer [, "id" | id_expr]
/// [, [handler|caller] key: expr]*`. A fallible function returns `Result<Answer, Error>`, without a
/// path or alias. The default id derives from the type names of `Name`, `Request` and `Answer`.
/// `handler` or `caller` in front of the name declares that side only.
///
/// | key | value | set on |
/// |---|---|---|
/// | `require` | `Fn(&PeerInfo) -> bool` | the side opposite to the one named, or both |
/// | `require_ticket` | a `TicketValidator` | both: the side named needs the ticket, or both do |
/// | `timeout` | `Duration` | the caller |
/// | `online_when` | `Fn(HandlerConditions) -> HandlerConditions` | the caller |
/// | `prefer` | `Preference` | the caller |
/// | `idempotent` | `bool` | the caller |
/// | `include_local` | `bool` | the caller |
/// | `max_concurrent` | `usize` | the handler |
/// | `run_to_completion` | `bool` | the handler |
///
/// The type implements [`FunctionHandler`](crate::functions::FunctionHandler) and
/// [`FunctionCaller`](crate::functions::FunctionCaller).
#[macro_export]
macro_rules! function {
    ($($input:tt)*) => {
        $crate::__function_impl! { $crate; $($input)* }
    };
}

/// Declares a collection: a type that opens it.
///
/// ```
/// use mosaik::collections::Map;
///
/// mosaik::collection! {
///     /// Prices by product, in cents.
///     pub Prices = Map<String, u64>, "shop.prices"
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis [reader|writer] Name[<generics>] = Collection, "id" | id_expr
/// [, [writer] require_ticket: validator]*`. Each validator must accept one of a node's tickets.
/// With the `writer` prefix, the requirement applies only to writers.
///
/// The type implements [`CollectionReader`](crate::collections::CollectionReader) and
/// [`CollectionWriter`](crate::collections::CollectionWriter). With `reader` or `writer` before the
/// name, it implements only the matching trait, so other crates can only read or only write. The
/// declaring crate can do both.
#[macro_export]
macro_rules! collection {
    ($($input:tt)*) => {
        $crate::__collection_impl! { $crate; $($input)* }
    };
}

#[doc(inline)]
pub use crate::{collection, function, stream};
