//! Many peers challenge a guest whose quotes are slow.

use {
    crate::support::{
        groups::together,
        named_consumer, network_id, node_knowing,
        open::{isolated, node},
        raw::{self, MOSAIK, RecvStream},
        start_node, succeeds, two_nodes, within,
    },
    chrono::{TimeDelta, Utc},
    futures::{FutureExt, StreamExt, future::join_all},
    mosaik::{
        Network,
        functions::FunctionDef,
        iroh::{Endpoint, endpoint::Connection},
        primitives::Limits,
        streams::consumer::ConsumerEvent,
        tdx::{CollateralStore, NetworkTdxExt, QuoteGenerationError, TICKET_CLASS, Tdx},
        tee::{
            Platform,
            testing::{Device, Publication, Vendor},
            tsm::Source,
        },
    },
    mosaik_attest::Channel,
    std::{
        sync::{Mutex, mpsc},
        time::Instant,
    },
    testkit::seconds,
};

const ATTESTATION: u8 = 5;
const PEERS: usize = 20;

fn hardware() -> (Device, Tdx) {
    let (vendor, now) = (Vendor::new(), Utc::now());
    let store = CollateralStore::new(vendor.anchor());
    store
        .add(vendor.publish(&Publication::at(now)), now)
        .unwrap();
    (vendor.device(), Tdx::any_genuine().with_collateral(store))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_peers_admit_a_guest_within_five_quotes() {
    let (device, policy) = hardware();
    let device = device.with_quote_time(seconds(1));
    let guest = node(network_id()).await;
    let tdx = guest.tdx().with_source(device.clone());
    tdx.install_own_ticket().unwrap();
    let mut vaults = Vec::new();
    for _ in 0..PEERS {
        let vault = node_knowing(*guest.network_id(), &guest).await;
        let producer = vault.streams().producer::<u32>().with_stream_id("secrets");
        let producer = producer.require_ticket(vault.tdx().challenge(policy.clone()));
        let producer = producer.build().unwrap();
        guest.discovery().feed(vault.discovery().me());
        vaults.push((vault, producer));
    }
    let (before, begun) = (device.quotes_made(), Instant::now());
    let consumer = named_consumer::<u32>(&guest, "secrets");
    within(
        "all admit it",
        consumer.when().subscribed().minimum_of(PEERS),
    )
    .await;
    let quotes = device.quotes_made() - before;
    assert!(quotes <= 5, "{quotes} quotes in {:?}", begun.elapsed());
}

/// A source whose quotes the test lets succeed or fail, one by one.
struct Gated {
    device: Device,
    begun: tokio::sync::mpsc::UnboundedSender<()>,
    outcomes: Mutex<mpsc::Receiver<bool>>,
}

impl Source for Gated {
    fn platform(&self) -> Result<Platform, QuoteGenerationError> {
        Ok(Platform::Tdx)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, QuoteGenerationError> {
        let outcomes = self.outcomes.lock().unwrap();
        if self.begun.send(()).is_ok() && outcomes.recv() == Ok(true) {
            return Ok(self.device.quote(report_data));
        }
        Err(QuoteGenerationError::Disturbed)
    }
}

struct Guest {
    network: Network,
    device: Device,
    policy: Tdx,
    begun: tokio::sync::mpsc::UnboundedReceiver<()>,
    outcomes: mpsc::Sender<bool>,
}

impl Guest {
    async fn start() -> Self {
        let (device, policy) = hardware();
        let network = node(network_id()).await;
        let (outcomes, gate) = mpsc::channel();
        let (begins, mut begun) = tokio::sync::mpsc::unbounded_channel();
        let source = Gated {
            device: device.clone(),
            begun: begins,
            outcomes: Mutex::new(gate),
        };
        outcomes.send(true).unwrap();
        network
            .tdx()
            .with_source(source)
            .install_own_ticket()
            .unwrap();
        begun.recv().await;
        Self {
            network,
            device,
            policy,
            begun,
            outcomes,
        }
    }

    async fn is_quoting(&mut self) {
        within("a quote is begun", self.begun.recv()).await;
    }

    fn finish_quotes(&self, count: usize) {
        (0..count).for_each(|_| self.outcomes.send(true).unwrap());
    }

    /// Starts a node that holds requests long enough even on a loaded machine.
    async fn vault(&self) -> Network {
        let mut limits = Limits::default();
        limits.handshake_timeout = seconds(60);
        start_node(isolated(*self.network.network_id()).with_limits(limits)).await
    }

    async fn challenger(&self) -> Challenger {
        let endpoint = raw::stranger().await;
        let connection = raw::connect(&endpoint, self.network.local().addr(), MOSAIK).await;
        let channel = Channel {
            prover: *self.network.local().id().as_bytes(),
            verifier: *endpoint.id().as_bytes(),
            network: *self.network.network_id(),
            secret: secret(&connection),
        };
        Challenger {
            _endpoint: endpoint,
            connection,
            channel,
        }
    }

    async fn proves(&self, challenger: &Challenger, answer: &mut RecvStream) {
        let evidence = message(answer).await;
        let verdict = self
            .policy
            .check_channel(&evidence, &challenger.channel, Utc::now());
        verdict.unwrap();
    }
}

fn secret(connection: &Connection) -> [u8; 32] {
    let (mut secret, label) = ([0; 32], b"EXPERIMENTAL mosaik attestation");
    connection
        .export_keying_material(&mut secret, label, b"")
        .unwrap();
    secret
}

async fn message(stream: &mut RecvStream) -> Vec<u8> {
    let mut length = [0; 4];
    succeeds("a length", stream.read_exact(&mut length)).await;
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    succeeds("a message", stream.read_exact(&mut body)).await;
    body
}

struct Challenger {
    _endpoint: Endpoint,
    connection: Connection,
    channel: Channel,
}

impl Challenger {
    /// Returns when the guest has noted the challenge.
    async fn ask(&self) -> RecvStream {
        let header = raw::header(ATTESTATION, self.channel.network, TICKET_CLASS, b"");
        let mut answer = raw::say(&self.connection, &header).await;
        assert_eq!(message(&mut answer).await, b"\0");
        answer
    }
}

#[tokio::test]
async fn waiting_connections_share_a_quote() {
    let mut guest = Guest::start().await;
    let challengers = join_all((0..PEERS).map(|_| guest.challenger())).await;
    let mut answers = vec![challengers[0].ask().await];
    guest.is_quoting().await;
    answers.extend(join_all(challengers[1..].iter().map(Challenger::ask)).await);
    // The first quote, and one for all others.
    guest.finish_quotes(2);
    for (challenger, answer) in challengers.iter().zip(&mut answers) {
        guest.proves(challenger, answer).await;
    }
    // A repeated challenge needs no further quote.
    let again = &challengers[7];
    guest.proves(again, &mut again.ask().await).await;
    assert_eq!(guest.device.quotes_made(), 1 + 2);
}

#[tokio::test]
async fn a_failed_quote_ends_the_wait_and_is_not_cached() {
    let guest = Guest::start().await;
    let challenger = guest.challenger().await;
    let mut answer = challenger.ask().await;
    guest.outcomes.send(false).unwrap();
    assert!(succeeds("the end", answer.read_to_end(64)).await.is_empty());
    guest.finish_quotes(1);
    guest.proves(&challenger, &mut challenger.ask().await).await;
}

#[tokio::test]
async fn a_subscription_waits_for_the_quote_instead_of_being_refused() {
    let mut guest = Guest::start().await;
    let vault = guest.vault().await;
    let producer = vault.streams().producer::<u32>().with_stream_id("secrets");
    let producer = producer.require_ticket(vault.tdx().challenge(guest.policy.clone()));
    let _producer = producer.build().unwrap();
    let consumer = named_consumer::<u32>(&guest.network, "secrets");
    let mut events = consumer.events();
    vault.discovery().feed(guest.network.discovery().me());
    guest.network.discovery().feed(vault.discovery().me());
    guest.is_quoting().await;
    guest.finish_quotes(8);
    within("it is admitted", consumer.when().subscribed().minimum_of(1)).await;
    while let Some(Some(event)) = events.next().now_or_never() {
        assert!(!matches!(event, ConsumerEvent::Refused { .. }), "{event:?}");
    }
}

#[tokio::test]
async fn a_call_waits_for_the_quote_instead_of_being_rejected() {
    const ECHO: FunctionDef<u8, u8> = FunctionDef::with_function_id(mosaik::id!("echo"));
    let mut guest = Guest::start().await;
    let (vault, policy) = (guest.vault().await, guest.policy.clone());
    let handler = vault.functions().handler_of(ECHO);
    let handler = handler.require_caller_ticket(vault.tdx().challenge(policy.clone()));
    let _handler = handler
        .serve(|request, _| async move { Ok(request) })
        .unwrap();
    let caller = guest.network.functions().caller_of(ECHO);
    let caller = caller
        .require_caller_ticket(guest.network.tdx().challenge(policy))
        .build();
    vault.discovery().feed(guest.network.discovery().me());
    guest.network.discovery().feed(vault.discovery().me());
    within("the handler is known", caller.when().online()).await;
    let quotes = async {
        guest.is_quoting().await;
        guest.finish_quotes(8);
    };
    let (answer, ()) = tokio::join!(succeeds("an answer", caller.call(7)), quotes);
    assert_eq!(answer, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_a_group_wait_for_each_others_quotes() {
    let ((device, policy), (first, second)) = (hardware(), two_nodes().await);
    let policies = [&first, &second].map(|node| {
        let device = device.vendor().device().with_quote_time(seconds(1) / 2);
        node.tdx().with_source(device).install_own_ticket().unwrap();
        node.tdx().challenge(policy.clone())
    });
    for (node, other) in [(&first, &second), (&second, &first)] {
        node.discovery().feed(other.discovery().me());
    }
    let groups = [&first, &second]
        .into_iter()
        .zip(policies)
        .map(|(node, policy)| {
            let group = node
                .groups()
                .with_key("guests")
                .with_consensus_config(together(2));
            group.require_ticket(policy).join()
        });
    let groups: Vec<_> = groups.collect();
    let online = join_all(groups.iter().map(|group| group.when().online()));
    tokio::select! {
        _ = within("the group forms", online) => {}
        _ = groups[0].when().refused() => panic!("the first member was refused"),
        _ = groups[1].when().refused() => panic!("the second member was refused"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_is_renewed_while_challenges_keep_the_processor_busy() {
    let mut guest = Guest::start().await;
    guest.network = node(network_id()).await;
    guest.device = guest.device.with_quote_time(seconds(1) / 20);
    let tdx = guest.network.tdx().with_source(guest.device.clone());
    tdx.with_lifetime(TimeDelta::seconds(2))
        .install_own_ticket()
        .unwrap();
    let ticket = || {
        guest
            .network
            .discovery()
            .me()
            .tickets_of(TICKET_CLASS)
            .next()
            .cloned()
    };
    let first = ticket();
    let challenge = || async {
        while ticket() == first {
            let challenger = guest.challenger().await;
            guest.proves(&challenger, &mut challenger.ask().await).await;
        }
    };
    within("a renewal", join_all((0..3).map(|_| challenge()))).await;
}
