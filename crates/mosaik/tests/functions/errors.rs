//! Triggers each `CallError`, and checks whether it reports the request as executed.

use {
    crate::support::{isolated, knowing, network_id, nodes, start_node, succeeds, until, within},
    bytes::Bytes,
    futures::future::join_all,
    mosaik::{
        Datum, FunctionId,
        discovery::PeerEntry,
        functions::{CallError, Caller, caller::AnswerTooLarge, handler::BuilderError},
        iroh::{EndpointAddr, SecretKey},
        primitives::Limits,
    },
    std::{
        fmt::Debug,
        io,
        time::{Duration, Instant},
    },
};

/// Asserts that a call failed with the given `has_run` value and message prefix.
fn ended<Res: Debug, E: Debug>(
    ended: Result<Res, CallError<E>>,
    has_run: Option<bool>,
    text: &str,
) -> CallError<E> {
    let error = ended.expect_err(text);
    assert_eq!(error.has_run(), has_run, "{error:?}");
    assert!(error.to_string().starts_with(text), "{error}");
    error
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handler_errors_and_panics_fail_only_that_call() {
    let nodes = nodes(network_id(), 2).await;
    let handler = nodes[0].functions().handler::<u8, u8, String>();
    let handler = handler.serve(|request, _| async move {
        match request {
            0 => Err("zero".to_owned()),
            1 => panic!("a panic that a test wants"),
            2 => std::future::pending().await,
            other => Ok(other),
        }
    });
    let handler = handler.unwrap();
    let caller: Caller<u8, u8, String> = nodes[1].functions().caller().build();
    let own = within("an error", caller.call(0)).await;
    let own = ended(own, Some(true), "function returned an application error");
    assert!(matches!(own, CallError::Application(text) if text == "zero"));
    let panicked = within("a failure", caller.call(1)).await;
    let panicked = ended(panicked, None, "call rejected by handler: ");
    let CallError::Rejected(reason) = panicked else {
        panic!("{panicked:?}");
    };
    assert_eq!(
        (reason.error_code.into_inner(), &reason.reason[..]),
        (11_500, &b"HandlerFailure"[..])
    );
    let late = caller
        .call_with_timeout(2, Duration::from_millis(100))
        .await;
    ended(late, None, "call timed out");
    assert_eq!(succeeds("an answer", caller.call(3)).await, 3);
    let stats = || (handler.stats().served(), handler.stats().failed());
    until("the handler has given up", || stats() == (1, 3)).await;
    let second = nodes[0]
        .functions()
        .handler::<u8, u8, String>()
        .serve(|_, _| async { Ok(0) });
    assert_eq!(second.unwrap_err(), BuilderError::AlreadyExists);
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unaccepted_call_reports_why_and_has_not_run() {
    let nodes = nodes(network_id(), 2).await;
    let caller = |id: &str| -> Caller<u8, u8> {
        let caller = nodes[1].functions().caller().with_function_id(id);
        caller
            .with_call_timeout(Duration::from_millis(1_500))
            .build()
    };
    let nobody = caller("nobody")
        .call_with_timeout(1, Duration::from_millis(50))
        .await;
    ended(nobody, Some(false), "no eligible handler available");

    let handler = nodes[0]
        .functions()
        .handler::<u8, u8, ()>()
        .with_function_id("members");
    let handler = handler.require(|peer| !peer.tags().is_empty());
    let members = handler
        .serve(|request, _| async move { Ok(request) })
        .unwrap();
    let stranger = ended(
        within("a refusal", caller("members").call(1)).await,
        Some(false),
        "call rejected by handler: ",
    );
    assert!(matches!(stranger, CallError::Rejected(why) if why.error_code.into_inner() == 11_403));
    nodes[1].discovery().add_tags("member");
    assert_eq!(succeeds("an answer", caller("members").call(1)).await, 1);
    assert_eq!(members.stats().failed(), 0);

    let handler = nodes[0]
        .functions()
        .handler::<u8, u8, ()>()
        .with_function_id("full");
    let _full = handler
        .with_max_concurrent(0)
        .serve(|request, _| async move { Ok(request) });
    let full = within("a refusal", caller("full").call(1)).await;
    let full = ended(full, Some(false), "call rejected by handler: ");
    assert!(matches!(full, CallError::Rejected(why) if why.error_code.into_inner() == 11_509));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_call_whose_time_runs_out_is_known_not_to_have_run() {
    let nodes = nodes(network_id(), 2).await;
    let handler = nodes[0].functions().handler::<u8, u8, ()>();
    let handler = handler.require(|peer| peer.tags().contains(&"member".into()));
    let _members = handler
        .serve(|request, _| async move { Ok(request) })
        .unwrap();
    let caller: Caller<u8, u8> = nodes[1].functions().caller().build();
    within("it is there", caller.when().online()).await;
    // Change the caller's discovery entry. A refused call is retried until the handler has seen
    // the new entry, so calls may time out while they are being retried.
    nodes[1].discovery().add_tags("news");
    let calls = (10..=60).map(|step| {
        let timeout = Duration::from_millis(25 * step);
        caller.call_with_timeout(1, timeout)
    });
    for refused in within("refusals", join_all(calls)).await {
        ended(refused, Some(false), "call rejected by handler: ");
    }
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_cannot_be_reached_is_a_transport_failure() {
    let id = network_id();
    let node = start_node(isolated(id)).await;
    // A socket that receives packets but never replies.
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let peer = SecretKey::generate().public();
    let address = EndpointAddr::new(peer).with_ip_addr(silent.local_addr().unwrap());
    let function = FunctionId::from("silent");
    let entry: PeerEntry = node.discovery().me().into_unsigned();
    // Copy this node's entry, substituting the unreachable peer's id and address.
    let mut text = serde_json::to_value(&entry).unwrap();
    text["address"] = serde_json::to_value(&address).unwrap();
    let entry: PeerEntry = serde_json::from_value(text).unwrap();
    assert!(node.discovery().insert(entry.add_functions(function)));
    let caller: Caller<u8, u8> = node.functions().caller().with_function_id(function).build();
    within("it is there", caller.when().online()).await;
    // One timeout is shorter than a connection attempt, and the other is longer.
    for millis in [150, 3_000] {
        let (timeout, begun) = (Duration::from_millis(millis), Instant::now());
        let unreached = caller.call_with_timeout(1, timeout).await;
        assert!(begun.elapsed() >= timeout, "it may come back");
        ended(unreached, Some(false), "transport failure: ");
    }
}

/// A datum that fails to encode odd numbers and fails to decode multiples of four.
#[derive(Debug, PartialEq)]
struct Picky(u8);

impl Datum for Picky {
    type DecodeError = io::Error;
    type EncodeError = io::Error;

    fn encode(&self) -> Result<Bytes, io::Error> {
        if self.0 % 2 == 1 {
            return Err(io::Error::other("odd"));
        }
        Ok(Bytes::copy_from_slice(&[self.0]))
    }

    fn decode(bytes: &[u8]) -> Result<Self, io::Error> {
        match bytes {
            [number] if number % 4 != 0 => Ok(Self(*number)),
            _ => Err(io::Error::other("a multiple of four")),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encoding_and_decoding_failures_are_distinguished() {
    let nodes = nodes(network_id(), 2).await;
    let handler = nodes[0].functions().handler::<Picky, Picky, ()>();
    let handler = handler.serve(|Picky(number), _| async move { Ok(Picky(number * 2)) });
    let handler = handler.unwrap();
    let caller: Caller<Picky, Picky> = nodes[1].functions().caller().build();
    let call = async |number| within("an end", caller.call(Picky(number))).await;
    ended(call(1).await, Some(false), "request encoding failed: ");
    // The handler cannot decode the request.
    ended(call(4).await, Some(false), "call rejected by handler: ");
    assert_eq!(handler.stats().served(), 0);
    // The caller cannot decode the response.
    ended(call(2).await, Some(true), "response decoding failed: ");
    assert_eq!(handler.stats().served(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_over_either_nodes_limit_fails_as_too_large() {
    for small in 0..2 {
        let id = network_id();
        let mut limits = [Limits::default(), Limits::default()];
        limits[small].frame_bytes = 100_000;
        let [of_handler, of_caller] = limits;
        let first = start_node(isolated(id).with_limits(of_handler)).await;
        let second = start_node(knowing(id, first.local().addr()).with_limits(of_caller)).await;
        let handler = first.functions().handler::<usize, Vec<u8>, ()>();
        let _handler = handler
            .serve(|len, _| async move { Ok(vec![0; len]) })
            .unwrap();
        let caller: Caller<usize, Vec<u8>> = second.functions().caller().build();
        let answer = within("an answer", caller.call(99_000)).await;
        assert_eq!(answer.unwrap().len(), 99_000);
        let error = within("an error", caller.call(101_000)).await;
        let CallError::Decode(why) = ended(error, Some(true), "response decoding failed: ") else {
            panic!("another error");
        };
        assert!(why.is::<AnswerTooLarge>(), "{why:?}");
        assert_eq!(succeeds("the next", caller.call(1)).await, [0]);
    }
}
