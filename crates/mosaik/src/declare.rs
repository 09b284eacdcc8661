//! Macros that declare identifiers, streams, functions, collections, topics and deployments.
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
///     disconnect_lagging: true,
///     online_when: |c| c.minimum_of(2),
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis [producer|consumer] Name[<generics>] = Datum [, "id" | id_expr]
/// [, [producer|consumer] key: expr]*`. Without an id, the stream is named by the type of its
/// datum and by `Name`, as in `f64 as Readings`. `producer` or `consumer` in front of the name declares that side only; keys of the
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
/// | `share` | a name | the consumer |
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
/// [, [writer] require_ticket: validator]* [, secret: expr] [, version: n]
/// [, configure: |config| …]`. `configure` sets anything else, such as a migration. Each validator must accept one of a
/// node's tickets. With the `writer` prefix, the requirement applies only to writers. The
/// [secret](crate::collections::CollectionConfig::with_secret) is evaluated whenever a handle is opened.
///
/// With a writer comes [`CollectionClient`](crate::collections::client::CollectionClient).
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

/// Declares a [topic](crate::topics): a type with the functions `publisher`, `reader`, `worker` and `topic`.
///
/// ```
/// mosaik::topic! {
///     /// Who has done what.
///     pub Audit = (String, String), "audit",
///     max_bytes: 4 << 30,
///     max_age: std::time::Duration::from_hours(24 * 7),
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis Name[<generics>] = Item, name_expr [, key: expr]*`. The keys are `max_bytes`,
/// `max_age`, `when_full` and `[publisher|reader] require_ticket`; see [`Config`](crate::topics::Config).
#[macro_export]
macro_rules! topic {
    ($($input:tt)*) => { $crate::__topic_impl! { $crate; $($input)* } };
}

/// Declares a [machine](crate::machines): a type with the functions `member`, `client` and `outputs`,
/// which implements [`Declaration`](crate::machines::Declaration).
///
/// ```
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # pub struct Chain;
/// # impl mosaik::machines::Machine for Chain {
/// #     type Command = (); type Outcome = (); type Query = (); type Answer = (); type Output = ();
/// #     fn apply(&mut self, (): (), _: &mut mosaik::machines::Context<'_, Self>) {}
/// #     fn query(&self, (): ()) {}
/// # }
/// mosaik::machine! {
///     /// Orders the transactions.
///     pub L2 = Chain, "l2",
///     election_timeout: std::time::Duration::from_millis(300),
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis Name = Machine, name_expr [, key: expr]*`. The keys are `election_timeout`,
/// `require_ticket`, `shards`, `history_age`, `history_bytes` and `overruled_record`; see [`Config`](crate::machines::Config).
#[macro_export]
macro_rules! machine {
    (@set $config:ident, election_timeout, $value:expr) => { $config.with_election_timeout($value) };
    (@set $config:ident, require_ticket, $value:expr) => { $config.require_ticket($value) };
    (@set $config:ident, overruled_record, $value:expr) => { $config.with_overruled_record($value) };
    (@set $config:ident, shards, $value:expr) => { $config.with_shards($value) };
    (@set $config:ident, history_age, $value:expr) => { $config.with_history_age($value) };
    (@set $config:ident, history_bytes, $value:expr) => { $config.with_history_bytes($value) };
    (@set $config:ident, $key:ident, $value:expr) => {
        ::core::compile_error!(::core::concat!(
            "unknown key `",
            ::core::stringify!($key),
            "`; a machine has `election_timeout`, `require_ticket`, `shards`, `history_age`, `history_bytes` and `overruled_record`"
        ))
    };
    ($(#[$attribute:meta])* $visibility:vis $name:ident = $machine:ty, $id:expr $(, $key:ident: $value:expr)* $(,)?) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug)]
        $visibility struct $name;

        impl $crate::machines::Declaration<$machine> for $name {
            fn name(&self) -> ::std::string::String {
                <::core::primitive::str as ::std::borrow::ToOwned>::to_owned(&$id)
            }

            fn config(&self) -> $crate::machines::Config {
                $name::config()
            }
        }

        #[allow(dead_code)]
        impl $name {
            /// Returns the machine's settings.
            $visibility fn config() -> $crate::machines::Config {
                let config = <$crate::machines::Config as ::core::default::Default>::default();
                $(let config = $crate::machine!(@set config, $key, $value);)*
                config
            }

            /// Starts a replica on this node, which runs until the result is dropped.
            ///
            /// # Errors
            /// Fails if a setting is invalid, or this node cannot be a member.
            $visibility fn member(
                network: &$crate::Network,
            ) -> ::core::result::Result<$crate::machines::Member<$machine>, $crate::machines::Error> {
                $crate::machines::Member::with_config(network, &$id, &Self::config())
            }

            /// Opens a client, which holds no replica.
            $visibility fn client(network: &$crate::Network) -> $crate::machines::ClientOf<$machine> {
                $crate::machines::ClientOf::<$machine>::with_config(network, &$id, &Self::config())
                    .with_keys_of::<$machine>()
            }

            /// Opens a reader of the outputs, from the first one on.
            $visibility fn outputs(
                network: &$crate::Network,
            ) -> $crate::machines::Outputs<<$machine as $crate::machines::Machine>::Output> {
                $crate::machines::Outputs::with_config(network, &$id, &Self::config())
            }

            /// Opens a reader of one shard's outputs, from the first one on.
            ///
            /// # Errors
            /// Fails if the machine has no shard with this index.
            $visibility fn outputs_of_shard(
                network: &$crate::Network,
                index: u32,
            ) -> ::core::result::Result<
                $crate::machines::Outputs<<$machine as $crate::machines::Machine>::Output>,
                $crate::machines::Error,
            > {
                $crate::machines::Outputs::of_shard(network, &$id, &Self::config(), index)
            }
        }
    };
}

/// Declares the public surface of a service: a type that implements
/// [`Deployment`](crate::deployments::Deployment), with typed handles for users and for operators.
///
/// ```
/// use mosaik::{
///     collections::Map,
///     deployments::{Access, Configuration, Instance},
/// };
///
/// /// Identifies a shop.
/// #[derive(Clone, Configuration)]
/// pub struct Config {
///     #[intent]
///     instance: Instance,
///     #[access(1)]
///     staff: Access,
/// }
///
/// mosaik::declare::deployment! {
///     /// Sells things.
///     pub Shop for Config, "shop", schema: 1;
///     /// Orders a product, and returns the number of the order.
///     function order = String -> Result<u64, String>,
///         operators: |config| config.staff.clone(), max_concurrent: 64;
///     stream to_users offers = String, operators: |config| config.staff.clone();
///     collection read_only prices = Map<String, u64>, operators: |config| config.staff.clone();
/// }
/// ```
///
/// Grammar: `[#[attr]]* vis Name for Config, "service", schema: number;`, followed by items of the
/// form `[/// doc]* kind name = type [, key: expr]*;`. The macro defines `Name`, `NameHandles` and
/// `NameServer`. The last two have a method for each item:
///
/// | kind | `NameHandles` returns | `NameServer` returns | further keys |
/// |---|---|---|---|
/// | `function` | a shared `Caller` | a `handler::Builder` | those of [`function!`](crate::function) |
/// | `stream to_users` | a new `Consumer` | the node's `Producer` | those of [`stream!`](crate::stream) |
/// | `stream from_users` | the node's `Producer` | a new `Consumer` | those of [`stream!`](crate::stream) |
/// | `collection read_only` | a reader | a writer | `config: fn(&Config) -> CollectionConfig` |
/// | `collection read_write` | a writer | a writer | `config`, likewise |
/// | `machine` | a client | a member | those of [`machine!`](crate::machine) |
///
/// The methods for collections and machines take the `&Network`, as their constructors do. For
/// `machine bank = Accounts`, `Name::bank(&config)` also returns the machine's
/// [name and settings](crate::deployments::DeployedMachine).
///
/// The keys `users` and `operators` are functions `fn(&Config) -> Access` that say who may use the
/// item and who may serve it. Both are open by default, and both are part of the deployment's id.
/// They replace `require_ticket`. Every member of a collection or machine must satisfy `users`,
/// including the servers. `operators` restricts a machine's members and a collection's writers, so
/// a `read_write` collection does not have that key.
#[macro_export]
macro_rules! deployment {
    ($($input:tt)*) => {
        $crate::__deployment_impl! { $crate; $($input)* }
    };
}

#[doc(inline)]
pub use crate::{collection, deployment, function, machine, stream, topic};
