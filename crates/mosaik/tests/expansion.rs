//! Tests macro expansion against a mock of the library that records builder calls.

#![allow(
    missing_docs,
    clippy::new_without_default,
    clippy::default_constructed_unit_structs,
    reason = "a stand-in for the facade, not an API"
)]

use {
    core::cell::RefCell,
    mosaik_primitives::{Digest, Tag},
};

pub use mosaik_primitives::{self as primitives, UniqueId};

macro_rules! stream {
    ($($input:tt)*) => { mosaik_macros::__stream_impl! { $crate; $($input)* } };
}

macro_rules! function {
    ($($input:tt)*) => { mosaik_macros::__function_impl! { $crate; $($input)* } };
}

macro_rules! unique_id {
    ($($input:tt)*) => { mosaik_macros::__unique_id_impl!($crate; $($input)*) };
}

thread_local! {
    /// The builder calls recorded on this test's thread.
    static CALLS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

fn record(call: impl Into<String>) {
    CALLS.with_borrow_mut(|calls| calls.push(call.into()));
}

fn calls() -> Vec<String> {
    CALLS.take()
}

pub struct Network;

impl Network {
    pub fn streams(&self) -> streams::Streams {
        streams::Streams
    }

    pub fn functions(&self) -> functions::Functions {
        functions::Functions
    }
}

pub struct Peer(bool);

pub mod streams {
    use {super::*, core::marker::PhantomData};

    pub struct Streams;

    pub struct StreamDef<D> {
        id: Option<UniqueId>,
        datum: PhantomData<D>,
    }

    impl<D> StreamDef<D> {
        pub fn declared_as<Declared>(name: &str) -> Self {
            assert!(core::any::type_name::<Declared>().ends_with(name));
            Self {
                id: None,
                datum: PhantomData,
            }
        }

        pub const fn with_stream_id(id: UniqueId) -> Self {
            Self {
                id: Some(id),
                datum: PhantomData,
            }
        }
    }

    pub trait StreamProducer {
        type Producer;
        fn producer(network: &Network) -> Self::Producer;
        fn online_producer(
            network: &Network,
        ) -> impl Future<Output = Self::Producer> + Send + Sync + 'static;
    }

    pub trait StreamConsumer {
        type Consumer;
        fn consumer(network: &Network) -> Self::Consumer;
        fn online_consumer(
            network: &Network,
        ) -> impl Future<Output = Self::Consumer> + Send + Sync + 'static;
    }

    /// A mock producer, which is `Sync` only if `D` is.
    pub struct Producer<D>(pub Option<UniqueId>, PhantomData<D>);
    /// A mock consumer, which is `Sync` only if `D` is.
    pub struct Consumer<D>(pub Option<UniqueId>, PhantomData<D>);
    #[derive(Clone)]
    pub struct When;

    impl When {
        pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static {
            core::future::ready(())
        }
    }

    impl<D> Producer<D> {
        pub const fn when(&self) -> &When {
            &When
        }
    }

    impl<D> Consumer<D> {
        pub const fn when(&self) -> &When {
            &When
        }
    }

    impl Streams {
        pub fn producer_of<D>(&self, def: StreamDef<D>) -> producer::Builder<D> {
            producer::Builder(def)
        }

        pub fn consumer_of<D>(&self, def: StreamDef<D>) -> consumer::Builder<D> {
            consumer::Builder(def)
        }
    }

    macro_rules! methods {
        ($($method:ident)*) => { $(
            #[must_use]
            pub fn $method(self, value: usize) -> Self {
                record(format!("{SIDE}.{}({value})", stringify!($method)));
                self
            }
        )* };
    }

    macro_rules! common {
        () => {
            #[must_use]
            pub fn require(self, pred: impl Fn(&Peer) -> bool + 'static) -> Self {
                record(format!("{SIDE}.require -> {}", pred(&Peer(true))));
                self
            }
        };
    }

    pub mod producer {
        use super::*;
        const SIDE: &str = "producer";

        pub struct Builder<D>(pub StreamDef<D>);

        pub enum BuilderError<D> {
            AlreadyExists(Producer<D>),
        }

        impl<D> Builder<D> {
            methods!(require_ticket online_when with_max_consumers with_buffer_size disconnect_lagging);
            common!();

            /// Always fails with `AlreadyExists`, to test that the existing producer is reused.
            pub fn build(self) -> Result<Producer<D>, BuilderError<D>> {
                Err(BuilderError::AlreadyExists(Producer(
                    self.0.id,
                    PhantomData,
                )))
            }
        }
    }

    pub mod consumer {
        use super::*;
        const SIDE: &str = "consumer";

        pub struct Builder<D>(pub StreamDef<D>);

        impl<D> Builder<D> {
            methods!(require_ticket online_when with_criteria with_backoff);
            common!();

            pub fn build(self) -> Consumer<D> {
                Consumer(self.0.id, PhantomData)
            }
        }
    }
}

pub mod functions {
    use {super::*, core::marker::PhantomData};

    pub type FunctionId = UniqueId;
    pub struct CallContext;
    pub struct Functions;

    pub struct FunctionDef<Req, Res, E> {
        id: FunctionId,
        types: PhantomData<(Req, Res, E)>,
    }

    impl<Req, Res, E> FunctionDef<Req, Res, E> {
        pub const fn with_function_id(id: FunctionId) -> Self {
            let types = PhantomData;
            Self { id, types }
        }
    }

    pub trait FunctionHandler {
        type Req;
        type Res;
        type Err;
        type Handler;
        fn handler<F, Fut>(
            network: &Network,
            serve: F,
        ) -> Result<Self::Handler, handler::BuilderError>
        where
            F: Fn(Self::Req, CallContext) -> Fut + Send + Sync + 'static,
            Fut: Future<Output = Result<Self::Res, Self::Err>> + Send + 'static;
    }

    pub trait FunctionCaller {
        type Caller;
        fn caller(network: &Network) -> Self::Caller;
        fn online_caller(
            network: &Network,
        ) -> impl Future<Output = Self::Caller> + Send + Sync + 'static;
    }

    pub struct Handler<Req, Res, E>(pub FunctionId, PhantomData<fn(Req) -> Result<Res, E>>);
    pub struct Caller<Req, Res, E>(pub FunctionId, PhantomData<fn(Req) -> Result<Res, E>>);

    impl<Req, Res, E> Caller<Req, Res, E> {
        pub const fn when(&self) -> &streams::When {
            &streams::When
        }
    }

    /// A mock handler or caller builder that records its method calls.
    pub struct Builder<Req, Res, E>(FunctionDef<Req, Res, E>, &'static str);

    impl Functions {
        pub fn handler_of<Req, Res, E>(
            &self,
            def: FunctionDef<Req, Res, E>,
        ) -> Builder<Req, Res, E> {
            Builder(def, "handler")
        }

        pub fn caller_of<Req, Res, E>(
            &self,
            def: FunctionDef<Req, Res, E>,
        ) -> Builder<Req, Res, E> {
            Builder(def, "caller")
        }
    }

    macro_rules! methods {
        ($($method:ident)*) => { $(
            #[must_use]
            pub fn $method(self, value: usize) -> Self {
                record(format!("{}.{}({value})", self.1, stringify!($method)));
                self
            }
        )* };
    }

    impl<Req, Res, E> Builder<Req, Res, E> {
        methods!(require_ticket require_caller_ticket require_handler_ticket with_call_timeout
            online_when prefer idempotent with_max_concurrent run_to_completion);

        #[must_use]
        pub fn require(self, pred: impl Fn(&Peer) -> bool + 'static) -> Self {
            record(format!("{}.require -> {}", self.1, pred(&Peer(true))));
            self
        }

        pub fn serve<F>(self, _: F) -> Result<Handler<Req, Res, E>, handler::BuilderError> {
            Ok(Handler(self.0.id, PhantomData))
        }

        pub fn build(self) -> Caller<Req, Res, E> {
            Caller(self.0.id, PhantomData)
        }
    }

    pub mod handler {
        #[derive(Debug)]
        pub struct BuilderError;
    }
}

use {
    functions::{FunctionCaller, FunctionHandler},
    streams::{StreamConsumer, StreamProducer},
};

stream!(Plain = String);
stream!(pub Named = Vec<u8>, "named",);
stream!(pub(crate) ByConst = u8, PLAIN_ID);

const PLAIN_ID: UniqueId = unique_id!("plain");
const RAW_ID: Tag = unique_id!("0101010101010101010101010101010101010101010101010101010101010101");

#[test]
fn id_constants_match_runtime_digests() {
    assert_eq!(PLAIN_ID, Digest::from("plain"));
    assert_eq!(RAW_ID, Digest::from_bytes([1; 32]));
    assert_eq!(unique_id!("x",), Digest::from("x"));
}

#[test]
fn a_definition_without_keys_opens_both_sides_by_its_id() {
    let network = Network;
    assert_eq!(Plain::producer(&network).0, None);
    assert_eq!(Plain::consumer(&network).0, None);
    assert_eq!(Named::producer(&network).0, Some(Digest::from("named")));
    assert_eq!(Named::consumer(&network).0, Some(Digest::from("named")));
    assert_eq!(ByConst::consumer(&network).0, Some(PLAIN_ID));
    assert!(calls().is_empty());
}

stream! {
    /// The macro accepts doc comments.
    #[derive(Default)]
    Sided = u64, "sided",
    require: |peer| peer.0,
    producer require: |peer| !peer.0,
    consumer require_ticket: 1,
    require_ticket: 2,
    producer online_when: 3,
    online_when: 4,
    max_consumers: 5,
    producer buffer_size: 6,
    disconnect_lagging: 7,
    criteria: 8,
    consumer backoff: 9,
}

#[test]
fn stream_requirements_go_to_the_enforcing_side() {
    let _ = Sided::default();
    let _ = Sided::producer(&Network);
    assert_eq!(
        calls(),
        [
            "producer.require -> true",
            "producer.require_ticket(1)",
            "producer.require_ticket(2)",
            "producer.online_when(3)",
            "producer.online_when(4)",
            "producer.with_max_consumers(5)",
            "producer.with_buffer_size(6)",
            "producer.disconnect_lagging(7)",
        ]
    );
    let _ = Sided::consumer(&Network);
    assert_eq!(
        calls(),
        [
            "consumer.require -> true",
            "consumer.require -> false",
            "consumer.require_ticket(2)",
            "consumer.online_when(4)",
            "consumer.with_criteria(8)",
            "consumer.with_backoff(9)",
        ]
    );
}

stream!(producer OnlyProducer = u8, "one-sided", max_consumers: 1);
stream!(consumer OnlyConsumer = u8, "one-sided");
// Here `producer` is the name of the declared type. The macro treats it as a side prefix
// only if another identifier follows it.
stream!(producer = u8, "called producer");

/// Provides fallback methods for checking that the macro did not generate a side. If it
/// had, a call to that side's method would be ambiguous and fail to compile.
trait Absent {
    fn producer() {}
    fn consumer() {}
}
impl Absent for OnlyProducer {}
impl Absent for OnlyConsumer {}

#[test]
fn one_sided_definitions_have_one_side() {
    let opened = <OnlyProducer as StreamProducer>::producer(&Network);
    let same = <OnlyConsumer as StreamConsumer>::consumer(&Network);
    assert_eq!(opened.0, same.0);
    // These calls resolve to `Absent`, and would not compile if the macro generated both sides.
    OnlyProducer::consumer();
    OnlyConsumer::producer();
    assert_eq!(
        producer::consumer(&Network).0,
        Some(Digest::from("called producer"))
    );
}

stream!(pub One<T: Send + 'static> = Vec<T>, "one");
stream!(pub Two<K: Send + 'static, const N: usize, V: Send + 'static = u8> = ([K; N], V), "two");

#[test]
fn generic_definitions_are_tuple_structs_of_their_parameters() {
    let one = One::<u8>(core::marker::PhantomData::<fn() -> u8>);
    let _ = one;
    let _ = Two::<u8, 3, String>(core::marker::PhantomData::<fn() -> (u8, String)>);
    assert_eq!(One::<u8>::producer(&Network).0, Some(Digest::from("one")));
    assert_eq!(
        Two::<u8, 3>::consumer(&Network).0,
        Some(Digest::from("two"))
    );
}

macro_rules! through_a_macro {
    ($name:ident, $datum:ty, $id:expr, $max:expr) => {
        stream!($name = $datum, $id, max_consumers: $max);
    };
}
through_a_macro!(captured, Option<u8>, "captured", 1 + 1);

#[test]
fn captured_macro_fragments_are_accepted() {
    assert_eq!(
        captured::producer(&Network).0,
        Some(Digest::from("captured"))
    );
    assert_eq!(calls(), ["producer.with_max_consumers(2)"]);
}

stream! {
    #[cfg(any())]
    Gone = DoesNotExist
}

stream!(OnlySend = core::cell::Cell<u8>);

#[test]
fn online_constructors_resolve_to_the_opened_side() {
    fn ready<F: Future + Send + Sync + 'static>(future: F) -> F::Output {
        let mut future = Box::pin(future);
        let waker = core::task::Waker::noop();
        match future
            .as_mut()
            .poll(&mut core::task::Context::from_waker(waker))
        {
            core::task::Poll::Ready(output) => output,
            core::task::Poll::Pending => panic!("online at once"),
        }
    }
    assert_eq!(
        ready(Named::online_producer(&Network)).0,
        Some(Digest::from("named"))
    );
    assert_eq!(ready(OnlySend::online_producer(&Network)).0, None);
    assert_eq!(ready(OnlySend::online_consumer(&Network)).0, None);
    assert_eq!(
        ready(Named::online_consumer(&Network)).0,
        Some(Digest::from("named"))
    );
}

function! {
    /// The macro accepts doc comments.
    Asked = u8 -> Result<String, u16>, "asked",
    require: |peer| peer.0,
    handler require: |peer| !peer.0,
    caller require_ticket: 1,
    handler require_ticket: 2,
    require_ticket: 3,
    timeout: 4,
    caller online_when: 5,
    max_concurrent: 6,
    prefer: 7,
    idempotent: 8,
    run_to_completion: 9,
}
function!(handler Answered = u8 -> u8);
function!(caller Wanted<T: Send + 'static> = T -> Vec<T>, "wanted");

#[test]
fn function_options_reach_the_sides_that_need_them() {
    let handler = Asked::handler(&Network, |n, _| async move {
        if n == 0 {
            Err(7_u16)
        } else {
            Ok(n.to_string())
        }
    });
    assert_eq!(handler.unwrap().0, Digest::from("asked"));
    // Ticket requirements are part of the function id, so both builders receive all of them.
    assert_eq!(
        calls(),
        [
            "handler.require -> true",
            "handler.require_caller_ticket(1)",
            "handler.require_handler_ticket(2)",
            "handler.require_ticket(3)",
            "handler.with_max_concurrent(6)",
            "handler.run_to_completion(9)",
        ]
    );
    assert_eq!(Asked::caller(&Network).0, Digest::from("asked"));
    assert_eq!(
        calls(),
        [
            "caller.require -> true",
            "caller.require -> false",
            "caller.require_caller_ticket(1)",
            "caller.require_handler_ticket(2)",
            "caller.require_ticket(3)",
            "caller.with_call_timeout(4)",
            "caller.online_when(5)",
            "caller.prefer(7)",
            "caller.idempotent(8)",
        ]
    );
}

#[test]
fn one_sided_and_unnamed_functions_expand_correctly() {
    trait Absent {
        fn caller() {}
    }
    impl Absent for Answered {}
    let handler = Answered::handler(&Network, |n, _| async move { Ok::<_, ()>(n) });
    let by_types = [core::any::type_name::<Answered>(), "u8", "u8"];
    assert_eq!(handler.unwrap().0, Digest::from_parts(&by_types));
    // This call would be ambiguous if the macro had also generated the caller side.
    Answered::caller();
    assert_eq!(Wanted::<u8>::caller(&Network).0, Digest::from("wanted"));
}
