//! Tests admission by hardware attestation. Only the hardware is simulated.

use {
    crate::support::{
        groups::quick, isolated, named_consumer, network_id, node, node_knowing, start_node,
        succeeds, until, within,
    },
    chrono::{TimeDelta, Utc},
    futures::{SinkExt, StreamExt},
    mosaik::{
        Network, PeerId, SecretKey,
        collections::{CollectionConfig, Set},
        discovery,
        streams::{Consumer, Producer, consumer::ConsumerEvent},
        tdx::{
            CollateralStore, Measurement, Measurements, MeasurementsCriteria, NetworkTdxError,
            NetworkTdxExt, QuoteGenerationError, TICKET_CLASS, Tdx, TdxTicket, TdxTicketError,
        },
        tee::{
            Attests, KeyOrigin, Platform, Revocable,
            cca::NetworkCcaExt,
            snp::{self, NetworkSnpExt},
            testing::{self, Device, Publication, Vendor},
            tsm::Source,
        },
        tickets::{self, Expiration, Ticket, TicketValidator, Unreadable, revocations_from_set},
    },
    std::{
        sync::{
            Arc, Mutex, OnceLock,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
    testkit::seconds,
};

const STREAM: &str = "secrets";
const PROGRAM: [u8; 48] = [0x22; 48];

fn publication() -> Publication {
    Publication::at(Utc::now())
}

/// A node that produces a protected stream, and the hardware vendor that it trusts.
struct Vault {
    network: Network,
    vendor: Vendor,
    store: CollateralStore,
    secrets: Producer<u32>,
}

impl Vault {
    async fn open() -> Self {
        let vault = Self::without_collateral().await;
        vault.publish(&publication());
        vault
    }

    async fn without_collateral() -> Self {
        let vendor = Vendor::new();
        let store = CollateralStore::new(vendor.anchor());
        let policy = Tdx::new()
            .require_rtmr2(PROGRAM)
            .allow_unnamed_stages()
            .with_collateral(store.clone());
        let network = node(network_id()).await;
        let secrets = network.streams().producer::<u32>().with_stream_id(STREAM);
        let secrets = secrets.require_ticket(policy).build().unwrap();
        Self {
            network,
            vendor,
            store,
            secrets,
        }
    }

    fn publish(&self, publication: &Publication) {
        let news = self.store.add(self.vendor.publish(publication), Utc::now());
        assert_eq!(news, Ok(true));
    }

    fn device(&self) -> Device {
        self.vendor.device().with_rtmr(2, PROGRAM)
    }

    async fn guest(&self) -> Network {
        node_knowing(*self.network.network_id(), &self.network).await
    }

    async fn gives(&mut self, consumer: &mut Consumer<u32>, secret: u32) {
        succeeds("a secret is sent", self.secrets.send(secret)).await;
        let received = within("a secret arrives", consumer.recv()).await;
        assert_eq!(received, Some(secret));
    }
}

fn install_ticket(network: &Network, source: impl Source) {
    let tdx = network.tdx().with_source(source);
    tdx.install_own_ticket().unwrap();
}

fn consume(network: &Network) -> Consumer<u32> {
    named_consumer::<u32>(network, STREAM)
}

async fn refused(consumer: &Consumer<u32>) {
    let mut events = consumer.events();
    within("the consumer is refused", async {
        while !matches!(events.next().await, Some(ConsumerEvent::Refused { .. })) {}
    })
    .await;
}

async fn dropped(events: &mut (impl StreamExt<Item = ConsumerEvent> + Unpin)) {
    within("the consumer is dropped", async {
        while !matches!(
            events.next().await,
            Some(ConsumerEvent::Disconnected { .. })
        ) {}
    })
    .await;
}

#[tokio::test]
async fn only_the_genuine_peer_is_admitted() {
    let mut vault = Vault::open().await;
    let honest = vault.guest().await;
    let device = vault.device();
    assert!(honest.tdx().with_source(device).available());
    install_ticket(&honest, vault.device());
    let mut reader = consume(&honest);
    vault.gives(&mut reader, 1).await;

    // The measurements match, but the processor is from an untrusted vendor.
    let forger = vault.guest().await;
    let forged = Vendor::new().device().with_rtmr(2, PROGRAM);
    install_ticket(&forger, forged);
    refused(&consume(&forger)).await;

    // A thief copies the honest peer's ticket, which is public.
    let thief = vault.guest().await;
    let ticket = honest
        .discovery()
        .me()
        .tickets_of(TICKET_CLASS)
        .next()
        .cloned();
    thief.discovery().add_ticket(ticket.unwrap());
    refused(&consume(&thief)).await;

    // A genuine machine that runs another program.
    let other = vault.guest().await;
    let device = vault.device().with_rtmr(2, [0x33; 48]);
    install_ticket(&other, device);
    refused(&consume(&other)).await;

    vault.gives(&mut reader, 2).await;
}

#[tokio::test]
async fn ticket_expiry_ends_a_subscription_unless_renewed() {
    let mut vault = Vault::open().await;
    let (renewing, ending) = (vault.guest().await, vault.guest().await);
    let lifetime = TimeDelta::from_std(seconds(6)).unwrap();
    let device = vault.device();
    let tdx = renewing.tdx().with_source(device).with_lifetime(lifetime);
    tdx.install_own_ticket().unwrap();
    let mut kept = consume(&renewing);
    vault.gives(&mut kept, 1).await;
    let mut kept_events = kept.events();

    let device = vault.device();
    let ends = Expiration::At(Utc::now() + lifetime);
    let ticket = ending
        .tdx()
        .with_source(device)
        .ticket_with_expiration(ends);
    ending.discovery().add_ticket(ticket.unwrap());
    let mut cut = consume(&ending);
    let mut cut_events = cut.events();
    within("it is let in", cut.when().subscribed().minimum_of(1)).await;
    vault.gives(&mut cut, 2).await;
    assert_eq!(within("both get it", kept.recv()).await, Some(2));
    dropped(&mut cut_events).await;
    assert!(Utc::now() >= ends_at(ends));
    // By now the original ticket of the `kept` consumer has expired too. That ticket was
    // renewed, so `kept` must still be connected.
    vault.gives(&mut kept, 3).await;
    let event = futures::FutureExt::now_or_never(kept_events.next());
    assert!(event.is_none(), "{event:?}");
}

fn ends_at(expiration: Expiration) -> chrono::DateTime<Utc> {
    match expiration {
        // Tickets store whole seconds, so a ticket may expire up to a second before `end`.
        Expiration::At(end) => end - TimeDelta::seconds(1),
        Expiration::Never => unreachable!("the test has set an end"),
    }
}

#[tokio::test]
async fn revoking_a_processor_disconnects_its_peer() {
    let mut vault = Vault::open().await;
    let guest = vault.guest().await;
    let device = vault.device();
    let serial = device.serial();
    install_ticket(&guest, device);
    let mut reader = consume(&guest);
    let mut events = reader.events();
    vault.gives(&mut reader, 1).await;
    let mut news = publication();
    (news.number, news.revoked) = (18, vec![serial]);
    vault.publish(&news);
    dropped(&mut events).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_processor_on_a_shared_revocation_list_is_disconnected() {
    let vault = Vault::open().await;
    let config = CollectionConfig::default().with_consensus(quick());
    let set = Set::<String>::writer_with_config(&vault.network, "revoked", config);
    let list = revocations_from_set(&vault.network, &set, Unreadable::KeepLast);
    let policy = Tdx::any_genuine().with_collateral(vault.store.clone());
    let streams = vault.network.streams();
    let guarded = streams.producer::<u32>().with_stream_id("guarded");
    let guarded = guarded.require_ticket(Revocable::new(policy.clone(), list));
    let mut guarded = guarded.build().unwrap();

    let guest = vault.guest().await;
    install_ticket(&guest, vault.device());
    let mut reader = named_consumer::<u32>(&guest, "guarded");
    let mut events = reader.events();
    succeeds("it is sent", guarded.send(1)).await;
    assert_eq!(within("it arrives", reader.recv()).await, Some(1));

    let me = guest.discovery().me();
    let ticket = me.tickets_of(TICKET_CLASS).next().unwrap();
    let processor = policy.machine(ticket.data(), &me).unwrap().processor;
    let revocation = format!("processor {processor}");
    succeeds("it is written", set.insert(revocation)).await;
    dropped(&mut events).await;
}

#[tokio::test]
async fn tickets_state_a_generated_key_only_if_the_node_made_it_and_stored_it_nowhere() {
    let directory = tempfile::tempdir().unwrap();
    let builder = || isolated(network_id());
    let (intel, arm) = (Vendor::new().device(), testing::cca::Device::new());
    let amd = testing::snp::Vendor::new(snp::Product::Milan, Utc::now());
    let amd = amd.device().with_host_certificate();
    let origin = |ticket: Ticket| {
        let ticket = mosaik_attest::Ticket::decode(ticket.data()).unwrap();
        ticket.statement().key_origin()
    };
    for (builder, expected) in [
        (builder(), KeyOrigin::Generated),
        (
            builder().with_secret_key(SecretKey::generate()),
            KeyOrigin::Provided,
        ),
        (
            builder().with_data_dir(directory.path()),
            KeyOrigin::Provided,
        ),
    ] {
        let network = start_node(builder).await;
        let tdx = network.tdx().with_source(intel.clone());
        let tickets = [
            tdx.ticket().unwrap(),
            network
                .snp()
                .with_source(amd.clone())
                .ticket()
                .await
                .unwrap(),
            network.cca().with_source(arm.clone()).ticket().unwrap(),
        ];
        assert_eq!(tickets.map(origin), [expected; 3]);
        let declared = tdx.key_was_generated().ticket().unwrap();
        assert_eq!(origin(declared), KeyOrigin::Generated);
        within("close", network.close()).await;
    }
}

#[tokio::test]
async fn a_provided_key_is_refused_without_a_waiver_or_a_challenge() {
    let vault = Vault::open().await;
    let guest = isolated(*vault.network.network_id()).with_secret_key(SecretKey::generate());
    let guest = start_node(guest).await;
    let ticket = guest.tdx().with_source(vault.device()).ticket().unwrap();
    let (me, tdx) = (guest.discovery().me(), vault.network.tdx());
    let policy = || Tdx::any_genuine().with_collateral(vault.store.clone());
    let strict = || policy().require_generated_key();
    let refusal = |validator: &dyn TicketValidator| {
        let verdict = validator.judge(ticket.data(), &me);
        verdict.err().map(|denial| denial.label())
    };
    assert_eq!(refusal(&policy()), Some("provided_key"));
    assert_eq!(refusal(&policy().allow_provided_keys()), None);
    // The guest has no connection that it would have to attest.
    assert_eq!(refusal(&tdx.challenge(policy())), None);
    assert_eq!(refusal(&tdx.challenge(strict())), Some("provided_key"));
    assert_eq!(
        tdx.challenge(policy()).signature(),
        policy().signature().derive("challenged")
    );
}

/// Produces one quote and then replays it. Models an attacker who has a guest's key and published
/// evidence, but no access to the guest.
struct Replay(Device, OnceLock<Vec<u8>>);

impl Source for Replay {
    fn platform(&self) -> Result<Platform, QuoteGenerationError> {
        Ok(Platform::Tdx)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, QuoteGenerationError> {
        let quote = self.1.get_or_init(|| self.0.quote(report_data));
        Ok(quote.clone())
    }
}

// Guarantees: T1
#[tokio::test]
async fn evidence_from_another_connection_does_not_answer_a_challenge() {
    let mut vault = Vault::open().await;
    let policy = Tdx::new()
        .require_rtmr2(PROGRAM)
        .allow_unnamed_stages()
        .with_collateral(vault.store.clone());
    let challenged = vault.network.tdx().challenge(policy);
    let streams = vault.network.streams();
    let guarded = streams.producer::<u32>().with_stream_id("guarded");
    let mut guarded = guarded.require_ticket(challenged).build().unwrap();

    let honest = vault.guest().await;
    install_ticket(&honest, vault.device());
    let mut reader = named_consumer::<u32>(&honest, "guarded");
    succeeds("it is sent", guarded.send(1)).await;
    assert_eq!(within("it arrives", reader.recv()).await, Some(1));

    let thief = vault.guest().await;
    let replay = Replay(vault.device(), OnceLock::new());
    install_ticket(&thief, replay);
    // The thief's ticket is valid, so a stream that does not ask for a fresh quote admits it.
    vault.gives(&mut consume(&thief), 2).await;
    let mut nothing = named_consumer::<u32>(&thief, "guarded");
    refused(&nothing).await;
    // The thief is still refused after it has answered the challenge.
    refused(&nothing).await;
    succeeds("it is sent", guarded.send(3)).await;
    assert_eq!(within("it arrives", reader.recv()).await, Some(3));
    let received = futures::FutureExt::now_or_never(nothing.recv());
    assert_eq!(received, None);
}

/// A device that records its quotes, so that an attacker can reuse them.
#[derive(Clone)]
struct Overheard {
    device: Arc<Device>,
    answers: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Overheard {
    fn new(device: Device) -> Self {
        Self {
            device: Arc::new(device),
            answers: Arc::default(),
        }
    }

    fn count(&self) -> usize {
        self.answers.lock().unwrap().len()
    }
}

impl Source for Overheard {
    fn platform(&self) -> Result<Platform, QuoteGenerationError> {
        Ok(Platform::Tdx)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, QuoteGenerationError> {
        let quote = self.device.quote(report_data);
        self.answers.lock().unwrap().push(quote.clone());
        Ok(quote)
    }
}

/// An attacker with a valid ticket, who answers challenges with the latest quote of `guest`.
struct Relay {
    own: Device,
    guest: Overheard,
    asked: Arc<AtomicUsize>,
}

impl Source for Relay {
    fn platform(&self) -> Result<Platform, QuoteGenerationError> {
        Ok(Platform::Tdx)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, QuoteGenerationError> {
        if self.asked.fetch_add(1, Ordering::AcqRel) == 0 {
            return Ok(self.own.quote(report_data));
        }
        let answers = self.guest.answers.lock().unwrap();
        Ok(answers.last().cloned().expect("the guest has answered"))
    }
}

// Guarantees: T1
#[tokio::test]
async fn an_impostor_with_a_relayed_quote_is_refused_and_the_guest_stays() {
    let vault = Vault::open().await;
    let policy = || {
        Tdx::new()
            .require_rtmr2(PROGRAM)
            .allow_unnamed_stages()
            .with_collateral(vault.store.clone())
    };
    let streams = vault.network.streams();
    let guarded = streams.producer::<u32>().with_stream_id("guarded");
    let guarded = guarded.require_ticket(vault.network.tdx().challenge(policy()));
    let mut guarded = guarded.build().unwrap();
    let key = SecretKey::generate();
    let machine = |known: &Network| {
        let discovery = discovery::Config::builder().with_bootstrap(known.local().addr());
        let machine = isolated(*known.network_id()).with_discovery(discovery);
        machine.with_secret_key(key.clone()).build()
    };

    let guest = machine(&vault.network).await.unwrap();
    let processor = Overheard::new(vault.device());
    install_ticket(&guest, processor.clone());
    let mut reader = named_consumer::<u32>(&guest, "guarded");
    let mut events = reader.events();
    succeeds("it is sent", guarded.send(1)).await;
    assert_eq!(within("it arrives", reader.recv()).await, Some(1));

    // The attacker's accomplice asks the genuine guest for a fresh quote. That quote is valid only
    // for the connection between those two nodes.
    let accomplice = node_knowing(*guest.network_id(), &guest).await;
    let question = accomplice.tdx().challenge(policy());
    let me = guest.discovery().me();
    let ticket = me.tickets_of(TICKET_CLASS).next().unwrap();
    let answers = processor.count();
    until("the guest answers", || {
        // The call only triggers the challenge. Its result does not matter.
        drop(question.machine(ticket.data(), &me));
        processor.count() > answers
    })
    .await;

    let thief = machine(&vault.network).await.unwrap();
    let asked = Arc::new(AtomicUsize::new(0));
    let relay = Relay {
        own: vault.device(),
        guest: processor,
        asked: Arc::clone(&asked),
    };
    install_ticket(&thief, relay);
    thief.discovery().replace_ticket(ticket.clone());
    let mut nothing = named_consumer::<u32>(&thief, "guarded");
    until("the thief is asked, and again after that", || {
        asked.load(Ordering::Acquire) > 2
    })
    .await;
    for item in 2..10 {
        succeeds("it is sent", guarded.send(item)).await;
        assert_eq!(within("it arrives", reader.recv()).await, Some(item));
    }
    let event = futures::FutureExt::now_or_never(events.next());
    assert!(
        !matches!(event, Some(Some(ConsumerEvent::Disconnected { .. }))),
        "{event:?}"
    );
    let received = futures::FutureExt::now_or_never(nothing.recv());
    assert_eq!(received, None);
}

#[tokio::test]
async fn a_peer_can_supply_its_own_collateral() {
    let mut vault = Vault::without_collateral().await;
    let guest = vault.guest().await;
    install_ticket(&guest, vault.device());
    let mut reader = consume(&guest);
    refused(&reader).await;
    let own = CollateralStore::new(vault.vendor.anchor());
    own.add(vault.vendor.publish(&publication()), Utc::now())
        .unwrap();
    guest.tdx().share_collateral(&own);
    // Collateral from peers is ignored until the program calls `take_offers`.
    refused(&reader).await;
    assert!(vault.store.all().is_empty());
    vault.store.take_offers();
    vault.gives(&mut reader, 1).await;
    assert_eq!(vault.store.all().len(), 1);
}

#[tokio::test]
async fn collateral_rollback_protection_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("collateral.json");
    let vendor = Vendor::new();
    let publish = |number| {
        let mut publication = publication();
        publication.number = number;
        vendor.publish(&publication)
    };
    let network = node(network_id()).await;
    let store = CollateralStore::new(vendor.anchor());
    network.tdx().keep_collateral(&store, &file).unwrap();
    store.add(publish(18), Utc::now()).unwrap();
    let saved = store.save();
    let is_saved = || std::fs::read_to_string(&file).is_ok_and(|content| content == saved);
    until("the collateral is saved", is_saved).await;
    within("close", network.close()).await;

    let network = node(network_id()).await;
    let store = CollateralStore::new(vendor.anchor());
    network.tdx().keep_collateral(&store, &file).unwrap();
    assert_eq!(store.all().len(), 1);
    assert!(store.add(publish(17), Utc::now()).is_err());
    std::fs::write(&file, "{").unwrap();
    let damaged = CollateralStore::new(vendor.anchor());
    assert!(network.tdx().keep_collateral(&damaged, &file).is_err());
    within("close", network.close()).await;
}

#[tokio::test]
async fn a_ticket_is_bound_to_its_peer() {
    let vault = Vault::open().await;
    let network = &vault.network;
    let tdx = network.tdx().with_source(vault.device());
    let ticket = tdx.ticket().unwrap();
    let read = TdxTicket::try_from(ticket.clone()).unwrap();
    let id: PeerId = network.local().id();
    assert_eq!(
        (read.peer_id(), read.network_id()),
        (&id, network.network_id())
    );
    assert_eq!(read.measurements().rtmr2(), Measurement::new(PROGRAM));
    assert_eq!(tdx.rtmr2().unwrap(), Measurement::new(PROGRAM));
    assert!(read.uptime() < Duration::from_mins(10));
    assert!(read.expiration().remaining().unwrap() > TimeDelta::hours(23));
    let encoded = serde_json::to_vec(&read).unwrap();
    assert_eq!(serde_json::from_slice::<TdxTicket>(&encoded).unwrap(), read);
    assert_eq!(Ticket::try_from(read).unwrap(), ticket);

    let other_class = Ticket::new(*network.network_id(), ticket.data.clone());
    let refused = TdxTicket::try_from(other_class).unwrap_err();
    assert_eq!(refused, TdxTicketError::InvalidTicketType);
    let mut changed = ticket.data().to_vec();
    changed[2] ^= 1;
    let refused = TdxTicket::try_from(&changed[..]).unwrap_err();
    assert_eq!(refused, TdxTicketError::InvalidReportData);
    let refused = tdx.ticket_with_expiration(Expiration::already_expired());
    assert!(matches!(refused, Err(NetworkTdxError::ExpirationInThePast)));
}

/// Reads quotes from a nonexistent path, so that the test also passes on real TDX hardware.
#[tokio::test]
async fn missing_hardware_is_reported() {
    let network = node(network_id()).await;
    let reader = mosaik::tee::tsm::Reader::at("/nowhere");
    let tdx = network.tdx().with_source(reader);
    assert!(!tdx.available());
    let refused = tdx.install_own_ticket().unwrap_err();
    assert_eq!(refused.to_string(), "TDX is not supported on this platform");
}

#[test]
#[expect(
    clippy::no_effect_underscore_binding,
    reason = "that they have these types is the test"
)]
fn names_and_messages_match_the_contract() {
    const ONE: Measurement = Measurement::new([1; 48]);
    const CRITERIA: MeasurementsCriteria = MeasurementsCriteria::new()
        .require_mrtd(ONE)
        .require_rtmr0(ONE)
        .require_rtmr1(ONE)
        .require_rtmr2(ONE)
        .require_rtmr3(ONE);
    let text = "01".repeat(48);
    assert_eq!(Measurement::hex(&text), ONE);
    assert_eq!(text.parse(), Ok(ONE));
    assert_eq!(
        (ONE.to_string(), Measurement::from([1; 48])),
        (text.clone(), ONE)
    );
    let policy = tickets::Tdx::baseline(CRITERIA)
        .require_mrtd(text.as_str())
        .require_rtmr0([1; 48])
        .require_rtmr1(ONE)
        .require_rtmr2(ONE)
        .require_rtmr3(ONE)
        .allow_variant(CRITERIA)
        .max_age(TimeDelta::days(1))
        .max_lifetime(TimeDelta::days(1))
        .not_before(Utc::now());
    assert_eq!(TicketValidator::class(&policy), TICKET_CLASS);
    assert_ne!(
        TicketValidator::signature(&policy),
        Tdx::empty().signature()
    );
    // Only type-check these functions, because calling them needs TDX hardware.
    let _own: [fn(Tdx) -> Result<Tdx, QuoteGenerationError>; 5] = [
        Tdx::require_own_mrtd,
        Tdx::require_own_rtmr0,
        Tdx::require_own_rtmr1,
        Tdx::require_own_rtmr2,
        Tdx::require_own_rtmr3,
    ];
    let _from_local: fn() -> Result<Tdx, QuoteGenerationError> = Tdx::from_local;
    let _local: fn() -> Result<Measurements, QuoteGenerationError> = Measurements::local;
    for (error, text) in [
        (TdxTicketError::InvalidFormat, "Invalid ticket format"),
        (
            TdxTicketError::QuoteVerificationFailed,
            "TDX Quote verification failed",
        ),
        (TdxTicketError::TicketExpired, "Ticket has expired"),
        (
            TdxTicketError::InvalidReportData,
            "TDX Quote's report_data does not match expected hash of ExtraData",
        ),
        (
            TdxTicketError::InvalidTicketType,
            "Ticket is not a mosaik TDX ticket",
        ),
    ] {
        assert_eq!(error.to_string(), text);
        let wrapped = NetworkTdxError::from(error).to_string();
        assert_eq!(wrapped, format!("Invalid TDX ticket: {text}"));
    }
    let past = NetworkTdxError::ExpirationInThePast.to_string();
    assert_eq!(past, "TDX expiration time is in the past");
}
