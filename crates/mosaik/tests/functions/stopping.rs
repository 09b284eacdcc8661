//! Tests that callers get their answers when a handler's process stops.

use {
    crate::support::{
        knowing, network_id, node, node_knowing, start_node, succeeds, two_nodes, until, within,
    },
    futures::{StreamExt, future::join_all, stream},
    mosaik::{
        Bytes, Digest,
        functions::{FunctionDef, Preference},
        iroh::EndpointAddr,
    },
    std::{
        pin::pin,
        sync::atomic::{AtomicBool, AtomicUsize, Ordering},
        time::Duration,
    },
    testkit::seconds,
    tokio::{runtime::Runtime, sync::watch},
};

/// A function that answers with as many bytes as requested.
const FILL: FunctionDef<usize, Bytes> = FunctionDef::with_function_id(mosaik::id!("fill"));
const LENGTHS: [usize; 4] = [10, 20_000, 200_000, 2_000_000];

#[derive(Clone, Copy, Debug)]
enum Ending {
    /// `drain` while the calls run, and then an exit that closes nothing.
    DrainAndExit,
    DrainAndClose,
    /// `close` while the calls run.
    Close,
    /// The network is dropped while the calls run, and the handler lives on.
    DropNetwork,
    /// `main` returns as soon as the calls have finished, which drops the handler first.
    Return,
}

/// Simulates a process that stops while it has one call for each of the `LENGTHS`.
fn program(id: Digest, peer: EndpointAddr, ending: Ending, streams: bool) {
    let runtime = Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let network = start_node(knowing(id, peer)).await;
        let (go, told) = watch::channel(false);
        let fill = move |len| {
            let mut told = told.clone();
            async move {
                told.wait_for(|go| *go).await.map_err(drop)?;
                Ok(Bytes::from(vec![7; len]))
            }
        };
        let handler = network.functions().handler_of(FILL);
        let handler = if streams {
            handler.serve_stream(move |len, _| stream::once(fill(len)))
        } else {
            handler.serve(move |len, _| fill(len))
        };
        let handler = handler.unwrap();
        until("all began", || handler.stats().inflight() == LENGTHS.len()).await;
        // Let the calls finish only once the function is withdrawn, so that they overlap the stop.
        let (discovery, release) = (network.discovery().clone(), go.clone());
        tokio::spawn(async move {
            until("withdrawn", || discovery.me().functions().is_empty()).await;
            release.send_replace(true);
        });
        match ending {
            Ending::DrainAndExit => {
                assert_eq!(handler.drain(seconds(30)).await, 0);
                std::mem::forget(network);
            }
            Ending::DrainAndClose => {
                assert_eq!(handler.drain(seconds(30)).await, 0);
                network.close().await;
            }
            Ending::Close => network.close().await,
            Ending::DropNetwork => drop(network),
            Ending::Return => {
                go.send_replace(true);
                until("all ended", || handler.stats().served() == LENGTHS.len()).await;
            }
        }
    });
    runtime.shutdown_background();
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_get_their_answers_however_the_handler_stops() {
    use Ending::{Close, DrainAndClose, DrainAndExit, DropNetwork, Return};
    for ending in [DrainAndExit, DrainAndClose, Close, DropNetwork, Return] {
        for streams in [false, true] {
            let id = network_id();
            let here = node(id).await;
            let caller = here.functions().caller_of(FILL).build();
            let peer = here.local().addr();
            let program = std::thread::spawn(move || program(id, peer, ending, streams));
            let calls = LENGTHS.map(async |len| {
                if !streams {
                    return vec![caller.call(len).await];
                }
                caller.call_stream(len).await.unwrap().collect().await
            });
            for (len, answers) in LENGTHS.iter().zip(within("answers", join_all(calls)).await) {
                let lengths = answers.into_iter().map(|one| one.map(|bytes| bytes.len()));
                let lengths: Vec<_> = lengths.collect();
                assert!(
                    matches!(lengths[..], [Ok(got)] if got == *len),
                    "{ending:?}, streams: {streams}, {len} bytes: {lengths:?}"
                );
            }
            until("the program ends", || program.is_finished()).await;
            program.join().expect("it ends well");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_stops_reading_does_not_keep_a_node_from_stopping() {
    let (first, second) = two_nodes().await;
    let handler = first.functions().handler_of(FILL);
    let handler = handler.serve(|len, _| async move {
        // Leaves the test time to stop polling the call.
        tokio::time::sleep(Duration::from_millis(200)).await;
        Ok(Bytes::from(vec![7; len]))
    });
    let handler = handler.unwrap();
    let caller = second.functions().caller_of(FILL).build();
    // The first answer fits into the caller's receive window, and the second does not.
    let mut small = pin!(caller.call_with_timeout(1_000, Duration::from_hours(1)));
    let mut large = pin!(caller.call_with_timeout(15 << 20, Duration::from_hours(1)));
    let stats = handler.stats();
    tokio::select! {
        biased;
        () = until("one began", || stats.inflight() + stats.served() == 1) => {}
        _ = &mut small => panic!("answered too soon"),
    }
    tokio::select! {
        biased;
        () = until("both began", || stats.inflight() + stats.served() == 2) => {}
        _ = &mut large => panic!("answered too soon"),
    }
    until("both ended", || stats.served() == 2).await;
    let undelivered = within("drained", handler.drain(Duration::from_millis(200))).await;
    assert_eq!(undelivered, 1);
    within("closed", first.close()).await;
    assert_eq!(succeeds("the small answer", small).await.len(), 1_000);
    let error = within("an error", large).await.unwrap_err();
    assert_eq!(error.has_run(), None, "{error:?}");
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_fails_or_runs_twice_while_handlers_are_replaced_under_load() {
    static RUNS: AtomicUsize = AtomicUsize::new(0);
    let id = network_id();
    let here = node(id).await;
    let start = async || {
        let network = node_knowing(id, &here).await;
        let handler = network
            .functions()
            .handler_of(FILL)
            .serve(|len, _| async move {
                RUNS.fetch_add(1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(len as u64 % 3)).await;
                Ok(Bytes::from(vec![7; len]))
            });
        let handler = handler.unwrap();
        until("it has calls", || handler.stats().served() >= 20).await;
        (network, handler)
    };
    let caller = here.functions().caller_of(FILL);
    let caller = caller.prefer(Preference::RoundRobin).build();
    let is_done = AtomicBool::new(false);
    let load = join_all((0..8).map(async |len| {
        let mut calls = 0;
        while !is_done.load(Ordering::SeqCst) {
            assert_eq!(succeeds("an answer", caller.call(len)).await.len(), len);
            calls += 1;
        }
        calls
    }));
    let deploy = async {
        let mut running = start().await;
        for round in 0..6 {
            let (network, handler) = std::mem::replace(&mut running, start().await);
            if round % 2 == 0 {
                assert_eq!(handler.drain(seconds(30)).await, 0);
            }
            network.close().await;
        }
        is_done.store(true, Ordering::SeqCst);
        running
    };
    let (calls, _last) = Box::pin(async { tokio::join!(load, deploy) }).await;
    assert_eq!(calls.iter().sum::<usize>(), RUNS.load(Ordering::SeqCst));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_handler_on_the_same_node_takes_over_at_once() {
    let (first, second) = two_nodes().await;
    let serve = || {
        let handler = first.functions().handler_of(FILL);
        handler.serve(|_, _| async { Ok(Bytes::new()) }).unwrap()
    };
    let caller = second.functions().caller_of(FILL).build();
    let old = serve();
    succeeds("an answer", caller.call(0)).await;
    drop(old);
    let _new = serve();
    // `call_all` does not retry, so it would report a refusal that was meant for the old handler.
    for (_, answer) in succeeds("answers", caller.call_all(0)).await {
        answer.unwrap();
    }
}
