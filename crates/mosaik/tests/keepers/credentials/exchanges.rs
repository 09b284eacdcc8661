//! Grants on streams, functions and channels, and what replaces grants for collections without servers.

use {
    super::{super::problem, DAY, Secured, comes_to, holder},
    crate::support::{groups::quick, start_node, succeeds, until, within},
    core::time::Duration,
    futures::{SinkExt, StreamExt, future::join_all},
    mosaik::{
        Network,
        channels::{Channel, ChannelError, Channels, ConnectError},
        collections::{CollectionConfig, Lock, Map, PriorityQueue},
        credentials::Credentials,
        deployments::{Configuration, Deployment, Instance},
        functions::{Caller, Handler, caller, handler},
        keepers::{Grant, Right},
        network::{DeriveError, Error},
        streams::{Consumer, Producer, consumer::ConsumerEvent},
        tickets::{Hs256, Jwt, JwtTicketBuilder},
        topics::Topic,
    },
};

fn handler<'n>(node: &'n Network, name: &str) -> handler::Builder<'n, u8, u8> {
    node.functions().handler().with_function_id(name)
}

fn echo(builder: handler::Builder<'_, u8, u8>) -> Handler<u8, u8> {
    builder
        .serve(|number, _| async move { Ok(number) })
        .unwrap()
}

fn caller<'n>(node: &'n Network, name: &str) -> caller::Builder<'n, u8, u8> {
    let builder = node.functions().caller().with_function_id(name);
    builder.with_call_timeout(Duration::from_millis(500))
}

async fn calls(expected: Option<&str>, caller: &Caller<u8, u8>) {
    comes_to(expected, async || caller.call(1).await).await;
}

fn producer(node: &Network) -> Producer<u8> {
    let builder = node.streams().producer().with_stream_id("shop/cards");
    builder.build().unwrap()
}

fn consumer(node: &Network) -> Consumer<u8> {
    node.streams()
        .consumer()
        .with_stream_id("shop/cards")
        .build()
}

/// Waits until a new consumer on `node` is refused with this text, or refuses the producer.
async fn is_refused(node: &Network, text: &str) {
    // A consumer reports its own refusal only once, which may precede the listening.
    comes_to(Some(text), async || {
        let consumer = consumer(node);
        let mut events = consumer.events();
        match tokio::time::timeout(Duration::from_secs(1), events.next()).await {
            Ok(Some(ConsumerEvent::Refused { reason, .. })) => Err(reason),
            _ => Ok(()),
        }
    })
    .await;
}

async fn flows(producer: &mut Producer<u8>, consumer: &mut Consumer<u8>) {
    succeeds("an item is sent", producer.send(7)).await;
    assert_eq!(within("an item arrives", consumer.recv()).await, Some(7));
}

impl Secured {
    async fn revoke(&self, service: &str, right: Right, objects: &str) {
        let grants = [Grant::new(service, right, objects)];
        succeeds("a revocation", self.cluster().revoke(&grants)).await;
    }

    async fn service_with(
        &self,
        name: &str,
        mode: fn(Credentials, bool) -> Credentials,
    ) -> Network {
        self.write(
            name,
            &mode(self.root.issue(&holder(name), DAY).unwrap(), true),
        );
        self.service(name).await
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_side_of_a_stream_needs_its_right_for_as_long_as_it_runs() {
    let (secured, _servers) = Secured::with_servers(1).await;
    let (shop, till) = (secured.service("shop").await, secured.service("till").await);
    let mut cards = producer(&shop);
    flows(&mut cards, &mut consumer(&secured.service("shop").await)).await;

    is_refused(&till, "mosaik grant shop --write shop/cards").await;
    secured.grant("shop", Right::Write, "shop/*").await;
    secured.grant("till", Right::Write, "shop/cards").await;
    is_refused(&till, "mosaik grant till --read shop/cards").await;

    let mut reader = consumer(&till);
    for (service, right, objects) in [
        ("till", Right::Read, "shop/cards"),
        ("shop", Right::Write, "shop/*"),
    ] {
        secured.grant("till", Right::Read, "shop/cards").await;
        let is_connected =
            |reader: &Consumer<u8>| reader.producers().any(|source| source.is_connected());
        until("the subscription begins", || is_connected(&reader)).await;
        flows(&mut cards, &mut reader).await;
        secured.revoke(service, right, objects).await;
        until("the subscription ends", || !is_connected(&reader)).await;
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_side_of_a_function_needs_its_right_and_verdicts_outlast_the_servers() {
    let (secured, mut servers) = Secured::with_servers(1).await;
    let [shop, till, other] = ["shop", "till", "other"].map(|name| secured.service(name));
    let (shop, till, other) = tokio::join!(shop, till, other);
    let _charge = echo(handler(&shop, "charge").require(|_| true));
    let [charge, denied] =
        [&till, &other].map(|node| caller(node, "charge").require(|_| true).build());
    calls(Some("mosaik grant shop --work charge"), &charge).await;
    secured.grant("shop", Right::Work, "*").await;
    calls(Some("mosaik grant till --write charge"), &charge).await;
    secured.grant("till", Right::Write, "char*").await;
    calls(None, &charge).await;
    calls(None, &caller(secured.admin(), "charge").build()).await;
    secured.revoke("till", Right::Write, "char*").await;
    calls(Some("mosaik grant till --write charge"), &charge).await;
    secured.grant("till", Right::Write, "char*").await;
    calls(None, &charge).await;
    calls(Some("mosaik grant other --write charge"), &denied).await;

    // A gateway's own rights count for nothing.
    for (gateway, guest, expected) in [
        (&till, "other", Some("mosaik grant other --write charge")),
        (&other, "till", None),
    ] {
        let (token, _) = secured.read(guest).token(DAY).unwrap();
        let acting = gateway.acting_for(Some(&token), &[]).unwrap();
        calls(expected, &caller(&acting, "charge").build()).await;
    }

    servers.pop().unwrap().stop().await;
    calls(None, &caller(&till, "charge").build()).await;
    calls(Some("mosaik grant other --write charge"), &denied).await;
    let _chart = echo(handler(&shop, "chart"));
    let chart = caller(&till, "chart").build();
    calls(Some("no server has confirmed"), &chart).await;
    let _server = secured.server("s0", 1).await;
    calls(None, &chart).await;
}

/// Returns the opener's and the listener's end of a channel to `host`.
async fn channel(
    opener: &Channels,
    (host, listening): (&Network, &Channels),
) -> Result<[Channel; 2], ConnectError> {
    let mut listener = listening.listen("door").unwrap();
    let opened = opener.connect(host.local().addr(), "door").await?;
    Ok([
        opened,
        within("a channel", listener.accept()).await.unwrap(),
    ])
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_side_of_a_channel_needs_its_right_for_as_long_as_it_is_open() {
    let (secured, _servers) = Secured::with_servers(1).await;
    let (shop, till) = (secured.service("shop").await, secured.service("till").await);
    let host = (&shop, shop.channels());
    let knocks = async || channel(till.channels(), host).await;
    comes_to(Some("mosaik grant till --write door"), &knocks).await;
    let replica = secured.service("shop").await;
    comes_to(None, async || channel(replica.channels(), host).await).await;

    let naming = shop.channels().require_service("till");
    let knocks_as = async |opener: &Channels| channel(opener, (&shop, &naming)).await;
    comes_to(None, async || {
        knocks_as(&till.channels().require_service("shop")).await
    })
    .await;
    comes_to(Some("mosaik grant shop --work door"), async || {
        knocks_as(till.channels()).await
    })
    .await;
    comes_to(Some("NotAllowed"), async || {
        knocks_as(replica.channels()).await
    })
    .await;

    let grants = [("till", Right::Write), ("shop", Right::Work)];
    // The other side closes the channel: first the listener, and then the opener.
    for ((service, right), checker) in grants.into_iter().zip([1, 0]) {
        for (service, right) in grants {
            secured.grant(service, right, "door").await;
        }
        comes_to(None, &knocks).await;
        let mut ends = succeeds("a channel", knocks()).await.map(Channel::split);
        succeeds("a message", ends[1 - checker].0.send(["hello".into()])).await;
        let (sender, receiver) = &mut ends[checker];
        assert_eq!(succeeds("a message", receiver.recv(5)).await, "hello");
        secured.revoke(service, right, "door").await;
        assert_eq!(
            within("the end", receiver.recv(5)).await,
            Err(ChannelError::Closed)
        );
        assert_eq!(
            sender.send(["secret".into()]).await,
            Err(ChannelError::Closed)
        );
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collection_that_no_grant_covers_opens_only_with_other_protection() {
    type Cards = Map<u8, u8>;
    let (secured, _servers) = Secured::with_servers(1).await;
    let shop = secured.service("shop").await;
    let rule = || Jwt::with_key(Hs256::new([7; 32])).allow_non_expiring();
    let ticket = JwtTicketBuilder::new(Hs256::new([7; 32])).build(&shop.local().id());
    shop.discovery().add_ticket(ticket);
    let exempt = || {
        CollectionConfig::default()
            .with_consensus(quick())
            .without_keepers()
    };

    for config in [exempt(), exempt().require_writer_ticket(rule())] {
        let writer = Cards::writer_with_config(&shop, "cards", config.clone());
        let reader = Cards::reader_with_config(&shop, "cards", config.clone());
        let client = Cards::client_with_config(&shop, "cards", config.clone());
        let queue = PriorityQueue::<u8, u8, u8>::writer_with_config(&shop, "jobs", config.clone());
        let lock = Lock::new_with_config(&shop, "lock", config);
        let refusal = Some("`without_grants`");
        comes_to(refusal, async || writer.insert(1, 1).await).await;
        comes_to(refusal, async || reader.refreshed().await.map(drop)).await;
        comes_to(refusal, async || {
            Err::<(), _>(reader.when().unusable().await)
        })
        .await;
        comes_to(refusal, async || client.get(&1).await).await;
        comes_to(refusal, async || queue.insert(1, 1, 1).await).await;
        comes_to(refusal, async || lock.acquire().await).await;
    }

    let unprotected = *Cards::reader_with_config(&shop, "waived", exempt()).group_id();
    for (name, config) in [
        ("secret", exempt().with_secret([7; 32])),
        ("ticket", exempt().require_ticket(rule())),
        ("waived", exempt().without_grants()),
    ] {
        let map = Cards::writer_with_config(&shop, name, config);
        comes_to(None, async || map.insert(1, 1).await).await;
        assert_eq!(*map.group_id() == unprotected, name == "waived");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_servers_a_node_waits_unless_it_is_told_and_then_names_its_peers() {
    let secured = Secured::new(false).await;
    let nodes = ["shop", "billing", "other"]
        .map(|name| secured.service_with(name, Credentials::with_no_servers));
    let [shop, billing, other] = &join_all(nodes).await[..] else {
        unreachable!()
    };
    let _echo = echo(
        handler(shop, "echo")
            .require_service("Billing")
            .require_service("ada")
            .require_service("late"),
    );
    let asks = |node| caller(node, "echo").require_service("shop").build();
    calls(None, &asks(billing)).await;
    calls(Some("NotAllowed"), &asks(other)).await;
    let catalog = other.discovery().catalog();
    let entry = catalog.get(&shop.local().id()).unwrap();
    assert_eq!(other.holder_of(entry), Some(holder("shop")));

    let selecting = caller(billing, "echo").require(billing.services(&["shop"]));
    calls(Some("`require_service`"), &selecting.build()).await;

    let late = secured.service("late").await;
    let waiting = asks(&late);
    calls(Some("add the line `no-servers`"), &waiting).await;
    for name in ["late", "admin"] {
        secured.write(name, &secured.read(name).with_no_servers(true));
    }
    calls(None, &waiting).await;
    let admin = asks(secured.admin());
    within("a handler", admin.when().online()).await;
    calls(Some("NotAllowed"), &admin).await;
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_while_the_servers_are_down_serves_no_revoked_peer() {
    let (secured, mut servers) = Secured::with_servers(1).await;
    secured.issue("stolen");
    let stolen = secured.read("stolen").with_no_servers(true);
    secured.write("stolen", &stolen);
    succeeds(
        "a revocation",
        secured.cluster().revoke_credentials(&stolen.id()),
    )
    .await;
    servers.pop().unwrap().stop().await;

    // Without grants, a channel has no check of its own.
    let (shop, thief) = (
        secured.service("shop").await,
        secured.service("stolen").await,
    );
    let _listener = shop.channels().without_grants().listen("door").unwrap();
    let knocks = async |node: &Network| {
        node.channels()
            .without_grants()
            .connect(shop.local().addr(), "door")
            .await
            .map(drop)
    };
    comes_to(Some("NotAllowed"), async || knocks(&thief).await).await;
    let _server = secured.server("s0", 1).await;
    comes_to(None, async || knocks(secured.admin()).await).await;
    assert!(knocks(&thief).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reporting_missing_grants_turns_nothing_else_off() {
    let (secured, _servers) = Secured::with_servers(1).await;
    let reporting =
        |name| secured.service_with(name, Credentials::with_report_streams_and_functions);
    let (shop, till) = tokio::join!(reporting("shop"), reporting("till"));
    let _handlers = [
        handler(&shop, "charge"),
        handler(&shop, "refund").require_service("billing"),
    ]
    .map(echo);
    let charge = caller(&till, "charge").build();
    calls(None, &charge).await;
    problem(&shop, "lacks the right write on \"charge\"").await;
    problem(&till, "lacks the right work on \"charge\"").await;

    calls(Some("NotAllowed"), &caller(&till, "refund").build()).await;
    let orders = Topic::<u8>::new(&till, "orders").publisher();
    comes_to(Some(super::LACKS), async || orders.publish(0).await).await;

    secured.write(
        "shop",
        &secured
            .read("shop")
            .with_report_streams_and_functions(false),
    );
    calls(Some("mosaik grant till --write charge"), &charge).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reloaded_file_cannot_open_a_node_that_only_its_credentials_close() {
    let secured = Secured::new(false).await;
    let open = secured.site.builder().open();
    let open = start_node(open.with_credentials_file(secured.file("admin"))).await;
    secured.write("admin", &secured.read("admin").with_report_only(true));
    problem(secured.admin(), "would admit everybody").await;
    problem(&open, "credentials refuse nothing").await;
}

#[derive(Configuration)]
struct Config {
    #[intent]
    instance: Instance,
}

mosaik::deployment!(Payments for Config, "payments", schema: 1; function charge = u8 -> u8;);

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_cover_derived_networks_and_deployments() {
    let (secured, _servers) = Secured::with_servers(1).await;
    let (shop, till) = (secured.service("shop").await, secured.service("till").await);
    let unprotected = shop.derive("inner").build().await;
    assert!(matches!(
        unprotected,
        Err(Error::Derive(DeriveError::Unprotected))
    ));
    let derive = |parent: &Network| {
        succeeds(
            "a member",
            parent.derive("inner").with_secret([7; 32]).build(),
        )
    };
    let (inner_shop, inner_till) = tokio::join!(derive(&shop), derive(&till));
    let mut cards = producer(&inner_shop);
    secured.grant("shop", Right::Write, "shop/cards").await;
    is_refused(&inner_till, "mosaik grant till --read shop/cards").await;
    secured.grant("till", Right::Read, "shop/cards").await;
    flows(&mut cards, &mut consumer(&inner_till)).await;
    let knocks =
        async || channel(inner_till.channels(), (&inner_shop, inner_shop.channels())).await;
    comes_to(Some("mosaik grant till --write door"), knocks).await;

    let config = Config {
        instance: Instance::new("acme"),
    };
    let server = Payments::serve(&shop, &config).unwrap();
    let _charge = echo(server.charge());
    let payments = succeeds("a binding", Payments::bind(&till, &config)).await;
    let call = async || {
        payments
            .charge()
            .call_with_timeout(1, Duration::from_millis(500))
            .await
    };
    comes_to(Some("mosaik grant shop --work payments/acme/charge"), &call).await;
    secured.grant("shop", Right::Work, "payments/*").await;
    comes_to(
        Some("mosaik grant till --write payments/acme/charge"),
        &call,
    )
    .await;
    secured
        .grant("till", Right::Write, "payments/acme/charge")
        .await;
    comes_to(None, &call).await;
}
