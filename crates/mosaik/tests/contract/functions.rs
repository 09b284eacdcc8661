//! `mosaik::functions`, and `function!` in every form of its grammar.

#![allow(
    clippy::wildcard_imports,
    reason = "programs write it so, and it is what is tested"
)]

use {
    crate::support::{isolated, network_id, node, nodes, within},
    futures::FutureExt,
    mosaik::{
        discovery::{PeerEntry, PeerInfo},
        functions::{
            CallError, Caller, Config, ConfigBuilder, ConfigBuilderError, FunctionDef, Functions,
            Handler,
            caller::{self, Builder as CallerBuilder},
            handler::{self, Builder as HandlerBuilder, BuilderError, HandlerConfig, Stats},
            status::{CandidateInfo, CandidatesMap, HandlerConditions, When},
        },
        iroh::endpoint::ApplicationClose,
        tickets::{Expiration, InvalidTicket, TicketClass, TicketValidator},
        *,
    },
    std::{
        error::Error,
        fmt::{Debug, Display},
        future::Future,
        hash::Hash,
        sync::Arc,
        time::Duration,
    },
};

struct Anyone(&'static str);

impl TicketValidator for Anyone {
    fn class(&self) -> TicketClass {
        id!("anyone")
    }

    fn signature(&self) -> UniqueId {
        UniqueId::from(self.0)
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}

const SQUARE_ID: FunctionId = id!("contract.square");

function!(Plain = u32 -> u32);
function!(pub Named = u32 -> u32, "contract.square");
function!(pub(crate) ByConst = u32 -> u32, SQUARE_ID,);
function!(Fallible = String -> Result<u64, String>);
function! {
    /// The macro preserves doc comments and other attributes.
    #[derive(Debug, Clone, Copy)]
    pub Whole = (u32, u32) -> Result<Vec<u32>, ()>,
    "contract.whole",
    require: |peer| !peer.tags().contains(&Tag::from("banned")),
    handler require: |peer| peer.tickets().is_empty(),
    caller require: |peer| peer.tickets().is_empty(),
    caller require_ticket: Anyone("callers"),
    handler require_ticket: Anyone("handlers"),
    require_ticket: Anyone("all"),
    timeout: Duration::from_secs(3),
    caller online_when: |conditions| conditions.minimum_of(2),
    max_concurrent: 4,
}
function!(handler Served = u8 -> u8, "contract.one.sided", max_concurrent: 1);
function!(caller Called = u8 -> u8, "contract.one.sided", timeout: Duration::from_secs(1));
function!(pub lower_case<T: Datum> = T -> T, "contract.generic");
mod paths {
    mosaik::declare::function!(pub ByPath = u8 -> u8, "contract.by.path");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declarations_open_the_declared_functions() {
    fn later<T>(_: &(impl Future<Output = T> + Send + Sync + 'static)) {}
    let nodes = nodes(network_id(), 2).await;
    let (here, there) = (&nodes[0], &nodes[1]);
    let handler: Result<HandlerOf<Named>, BuilderError> =
        Named::handler(here, |n: u32, ctx: CallContext| async move {
            let peer: &PeerEntry = ctx.caller();
            assert!(!peer.id().as_bytes().is_empty());
            Ok(n * n)
        });
    let handler: Handler<u32, u32> = handler.expect("it is the first");
    assert_eq!(*handler.function_id(), SQUARE_ID);
    let caller: CallerOf<ByConst> = ByConst::online_caller(there).await;
    assert_eq!(
        within("an answer", caller.call(7)).await.expect("it works"),
        49
    );

    let plain = Plain::caller(there);
    let by_types: [&str; 3] = [std::any::type_name::<Plain>(), "u32", "u32"];
    assert_eq!(*plain.function_id(), FunctionId::from_parts(&by_types));
    let _fallible = Fallible::handler(here, |text, _| async move {
        text.parse().map_err(|_| format!("{text} is no number"))
    });
    let fallible = Fallible::caller(there);
    let refused = within("an error", fallible.call("seven".into())).await;
    assert!(matches!(refused, Err(CallError::Application(why)) if why == "seven is no number"));

    let whole = Whole::caller(there);
    let config: &caller::Config = whole.config();
    assert_eq!(config.call_timeout, Duration::from_secs(3));
    assert_eq!(
        (config.caller_auth.len(), config.handler_auth.len()),
        (2, 2)
    );
    assert!(!whole.when().is_online());
    later(&Whole::online_caller(there));
    let served = Whole::handler(here, |(a, b), _| async move { Ok(vec![a, b]) });
    assert_eq!(
        served.expect("the first").function_id(),
        whole.function_id()
    );
    assert_ne!(*whole.function_id(), id!("contract.whole"));
    assert_eq!(format!("{Whole:?}"), "Whole");

    let _served = Served::handler(here, |n, _| async move { Ok(n + 1) });
    assert_eq!(
        within("an answer", Called::caller(there).call(1))
            .await
            .expect("it works"),
        2
    );
    let _generic = lower_case::<u8>::handler(here, |n, _| async move { Ok(n + 1) });
    let generic = within("an answer", lower_case::<u8>::caller(there).call(0)).await;
    assert_eq!(generic.expect("it works"), 1);
    assert_eq!(
        *paths::ByPath::caller(there).function_id(),
        id!("contract.by.path")
    );
}

/// A function definition written without the macro.
struct Shout;

impl Function for Shout {
    type Req = String;
    type Res = String;
    type Err = ();

    #[expect(clippy::manual_async_fn, reason = "programs may write it out")]
    fn call(
        &self,
        req: String,
        _ctx: CallContext,
    ) -> impl Future<Output = Result<String, ()>> + Send {
        async move { Ok(req.to_uppercase()) }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_handler_and_caller_option_can_be_set() {
    const fn handling(builder: HandlerBuilder<'_, u8, u8, ()>) -> HandlerBuilder<'_, u8, u8, ()> {
        builder.with_max_concurrent(3)
    }
    const fn calling(builder: CallerBuilder<'_, u8, u8>) -> CallerBuilder<'_, u8, u8> {
        builder.with_call_timeout(Duration::from_secs(9))
    }
    const DEFINED: FunctionDef<u8, u8> = FunctionDef::with_function_id(SQUARE_ID);
    implements!(FunctionDef<u8, u8>: Clone + Copy + Debug + Default + Eq + Hash);
    implements!(Handler<u8, u8>: Debug + Send + Sync);
    implements!(Caller<u8, u8>: Debug + Send + Sync);
    implements!(CallContext: Clone + Debug + Send + Sync);
    implements!(Stats: Debug + Default);
    implements!(HandlerConfig: Send);
    assert!(FunctionDef::<u8, u8>::new().function_id.is_none());
    let nodes = nodes(network_id(), 2).await;
    let functions: &Functions = nodes[0].functions();
    let handler = handling(functions.handler_of(DEFINED))
        .with_function_id("text")
        .with_function_id(SQUARE_ID)
        .require(|peer: &PeerInfo| peer.tickets().is_empty())
        .serve(|n, _| async move { Ok(n) });
    let handler = handler.expect("it is the first");
    let stats: &Stats = handler.stats();
    assert_eq!(
        (stats.served(), stats.failed(), stats.inflight()),
        (0, 0, 0)
    );
    let caller: Caller<u8, u8> = calling(nodes[1].functions().caller())
        .with_function_id(SQUARE_ID)
        .require(|peer: &PeerInfo| peer.tickets().is_empty())
        .online_when(|conditions: HandlerConditions| conditions.minimum_of(1))
        .build();
    let when: &When = caller.when();
    within("online", when.online()).await;
    assert!(when.is_online() && when.available() == true && when.unavailable() == false);
    let two = when
        .available()
        .minimum_of(2)
        .with_tags("t")
        .with_predicate(|_| true);
    assert!(!two.is_condition_met() && two.clone().unmet().is_condition_met());
    assert!(when.offline().now_or_never().is_none());
    let answer = caller.call_with_timeout(5, Duration::from_mins(1)).await;
    assert_eq!(answer.expect("it works"), 5);
    fn shown(candidates: &CandidatesMap) -> Vec<(&PeerEntry, Option<Duration>)> {
        let of = |one: &'_ CandidateInfo| -> Option<Duration> { one.rtt() };
        candidates
            .values()
            .map(|one| (one.entry(), of(one)))
            .collect()
    }
    assert!(shown(&CandidatesMap::new()).is_empty());

    let shout: Handler<String, String> = functions
        .handler()
        .serve_fn(Shout)
        .expect("it is the first");
    assert_eq!(*shout.function_id(), Shout::signature());
    let shouts = nodes[1].functions().caller_for::<Shout>().build();
    assert_eq!(
        within("an answer", shouts.call("a".into()))
            .await
            .expect("it works"),
        "A"
    );

    let ticketed = |validator: Arc<dyn TicketValidator>| {
        let handler = functions
            .handler::<u16, u16, ()>()
            .require_ticket(Arc::clone(&validator));
        let caller = nodes[1].functions().caller::<u16, u16, ()>();
        let caller = caller
            .require_caller_ticket(Arc::clone(&validator))
            .require_handler_ticket(validator);
        let handler = handler
            .serve(|n, _| async move { Ok(n) })
            .expect("the first");
        (*handler.function_id(), *caller.build().function_id())
    };
    let (served, called) = ticketed(Arc::new(Anyone("a")));
    assert_eq!(served, called);
    assert_ne!(served, ticketed(Arc::new(Anyone("b"))).0);
}

#[tokio::test]
async fn callers_use_the_configured_timeout() {
    implements!(Config: Clone + Debug);
    implements!(ConfigBuilder: Clone + Debug + Default);
    implements!(ConfigBuilderError: Debug + Display + Error + From<String>);
    let default: Config = Config::builder().build().expect("the defaults work");
    assert_eq!(default.call_timeout, Duration::from_secs(30));
    let builder: ConfigBuilder = Config::builder().with_call_timeout(Duration::from_millis(20));
    let started = isolated(network_id()).with_functions(builder).build().await;
    let network = started.expect("a node starts on loopback");
    let caller: Caller<u8, u8> = network.functions().caller().build();
    let error: CallError<()> = caller.call(1).await.expect_err("there is no handler");
    assert!(matches!(error, CallError::Unavailable));
    network.close().await;
    let zero = Config::builder().with_call_timeout(Duration::ZERO);
    let refused = isolated(network_id()).with_functions(zero).build().await;
    let text = refused.expect_err("no call could end").to_string();
    assert!(text.starts_with("Functions config error: "), "{text}");
}

#[tokio::test]
async fn error_messages_are_stable() {
    let other = || -> Box<dyn Error + Send + Sync> { "why".into() };
    let close = ApplicationClose {
        error_code: 11_403u32.into(),
        reason: Bytes::from_static(b"NotAllowed"),
    };
    let texts = [
        (
            CallError::Application(1),
            "function returned an application error",
        ),
        (CallError::Timeout, "call timed out"),
        (CallError::Unavailable, "no eligible handler available"),
        (
            CallError::Rejected(close),
            "call rejected by handler: NotAllowed",
        ),
        (CallError::Transport(other()), "transport failure: why"),
        (CallError::Encode(other()), "request encoding failed: why"),
        (CallError::Decode(other()), "response decoding failed: why"),
    ];
    for (error, text) in texts {
        assert!(error.to_string().starts_with(text), "{error}");
    }
    let network = node(network_id()).await;
    let first = network
        .functions()
        .handler::<u8, u8, ()>()
        .serve(|n, _| async move { Ok(n) });
    let second = network
        .functions()
        .handler::<u8, u8, ()>()
        .serve(|n, _| async move { Ok(n) });
    assert!(first.is_ok());
    let handler::BuilderError::AlreadyExists = second.expect_err("there is one");
    let text = handler::BuilderError::AlreadyExists.to_string();
    assert_eq!(text, "A handler for this function id is already registered");
    network.close().await;
}
