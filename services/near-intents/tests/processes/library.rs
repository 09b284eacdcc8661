//! Tests users and solvers that trade through the library, in markets without a gateway.

use {
    crate::{
        account::{Account, FUNDS, NEAR, USDC},
        chain::Chain,
        market::{AUCTIONEERS, Market},
    },
    mosaik::{
        Network, SecretKey,
        futures::future::join_all,
        network::Preset,
        tickets::{EdDsaSigningKey, JwtTicketBuilder},
    },
    near_intents::{
        Credentials, Error, Exact, Filter, Order, Refusal, Solver, Status, TokenId, User,
    },
    serde_json::json,
    std::{fmt::Debug, fs, time::Duration},
    testkit::future::within,
};

#[cfg(feature = "byzantine")]
const VALIDATORS: [&str; 4] = ["0", "1", "2", "3"];

struct World {
    chain: Chain,
    market: Market,
    usdc: TokenId,
    near: TokenId,
}

impl World {
    fn start(test: &str, prepare: impl FnOnce(&mut Market)) -> Self {
        let chain = Chain::start(&["alice", "bob"].map(Account::named));
        let mut market = Market::configured(test, "main", "simulated");
        market.replace_in_config("window_ms = 300", "window_ms = 3000");
        prepare(&mut market);
        market.start_auctioneers(&chain.address);
        market.start(
            "relayer",
            "relayer",
            &chain.address,
            &[chain.credentials(0)],
        );
        market.nodes.wait_for_line("relayer", "is active");
        Self::of(chain, market)
    }

    #[cfg(feature = "byzantine")]
    fn start_byzantine(test: &str) -> Self {
        let chain = Chain::start(&["alice", "bob"].map(Account::named));
        let mut market = Market::configured(test, "main", "simulated");
        let window_ms = testkit::seconds(4).as_millis().next_multiple_of(100);
        market.replace_in_config(
            "window_ms = 300",
            &format!("charter = 'charter'\nwindow_ms = {window_ms}"),
        );
        market.write_charter(VALIDATORS, &chain.address);
        for (number, name) in VALIDATORS.into_iter().enumerate() {
            let data = format!("--data-dir={}", market.directory.file(name).display());
            market.start(
                name,
                "auctioneer",
                &chain.address,
                &[data, chain.credentials(number)],
            );
        }
        Self::of(chain, market)
    }

    fn of(chain: Chain, market: Market) -> Self {
        Self {
            chain,
            market,
            usdc: USDC.parse().unwrap(),
            near: NEAR.parse().unwrap(),
        }
    }

    async fn node(&self) -> Network {
        Network::builder(self.market.network.as_str())
            .with_preset(Preset::Local)
            .build()
            .await
            .unwrap()
    }

    /// Reads the auctioneers' file, with one change.
    fn file(&self, from: &str, to: &str) -> near_intents::Market {
        let [original, copy] = ["0.toml", "copy.toml"].map(|name| self.market.directory.file(name));
        fs::write(
            &copy,
            fs::read_to_string(original).unwrap().replace(from, to),
        )
        .unwrap();
        near_intents::Market::read(copy).unwrap()
    }

    fn credentials(&self, account: &str, key_of: &str) -> Credentials {
        let path = self.market.directory.file(format!("{account}.near.json"));
        let key = json!({ "private_key": Account::named(key_of).wallet.secret_text() });
        crate::market::write_secret(&path, &format!("\u{feff}{key}\r\n"));
        Credentials::read(path).unwrap()
    }

    async fn user(&self, node: &Network, name: &str) -> Result<User, Error> {
        User::bind(node, &self.file("", ""), self.credentials(name, name)).await
    }

    async fn solver(&self, node: &Network) -> Result<Solver, Error> {
        Solver::bind(node, &self.file("", ""), self.credentials("bob", "bob")).await
    }

    async fn order(&self, user: &User, amount: u128) -> Order {
        user.sign_swap(
            (&self.usdc, amount),
            (&self.near, amount - 1),
            Duration::from_hours(1),
        )
        .await
        .unwrap()
    }

    async fn assert_settles(&self, mut tracker: near_intents::Tracker) {
        let outcome = within("the outcome", tracker.outcome()).await.unwrap();
        let executed = self.chain.executed().remove(&tracker.hash());
        assert_eq!(
            Some(outcome),
            executed.map(|it| Status::Settled(it.to_string()))
        );
    }
}

#[track_caller]
fn assert_fails(result: Result<impl Debug, Error>, cause: &str) {
    let why = result.unwrap_err().to_string();
    assert!(why.contains(cause), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_and_a_solver_quote_trade_and_cancel() {
    quote_trade_and_cancel(&World::start("library", Market::protect)).await;
}

#[cfg(feature = "byzantine")]
#[tokio::test(flavor = "multi_thread")]
async fn a_user_and_a_solver_do_the_same_in_a_byzantine_market() {
    let world = World::start_byzantine("sealed");
    world.market.wait_for_chain().await;
    quote_trade_and_cancel(&world).await;
}

#[cfg(feature = "byzantine")]
#[tokio::test(flavor = "multi_thread")]
async fn byzantine_auctioneers_restart_one_at_a_time_and_refuse_close_deadlines() {
    let mut world = World::start_byzantine("margin");
    world.market.wait_for_chain().await;
    // A user and a solver on one node share its replica, which is in its data directory.
    let node = Network::builder(world.market.network.as_str()).with_preset(Preset::Local);
    let node = node
        .with_data_dir(world.market.directory.file("wallet"))
        .build()
        .await
        .unwrap();
    let (user, solver) = tokio::join!(world.user(&node, "alice"), world.solver(&node));
    let (user, _solver) = (user.unwrap(), solver.unwrap());
    let waiting = user.publish(&world.order(&user, 999).await).await.unwrap();
    let mut tokens = near_intents_core::Amounts::default();
    tokens.add(&world.usdc, 1).unwrap();
    let receiver_id = Account::named("bob").id;
    let intents = vec![near_intents_core::Intent::Transfer {
        receiver_id,
        tokens,
    }];
    let transfer = async |seconds| {
        let order = user
            .sign(intents.clone(), Duration::from_secs(seconds))
            .await;
        user.publish(&order.unwrap()).await
    };
    for name in VALIDATORS {
        world.market.nodes.kill(name);
        world.market.nodes.restart(name);
        world
            .market
            .nodes
            .wait_for_line(name, "validates and relays");
        world.assert_settles(transfer(600).await.unwrap()).await;
    }
    world
        .market
        .wait_for_problem("pending upgrade", false)
        .await;
    assert_fails(transfer(9).await, "deadline");
    assert_eq!(
        *user.follow(waiting.hash()).await.unwrap().status(),
        Status::Pending
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn inspect_shows_an_unreadable_chain_and_a_missing_relayer() {
    let mut world = World::start("inspect", |_| {});
    let node = world.node().await;
    let user = world.user(&node, "alice").await.unwrap();
    let order = world.order(&user, 1 << 100).await;
    world.chain.set_conditions(&json!({ "down": true }));
    let shown = async {
        world
            .market
            .wait_for_problem("unreadable chain", true)
            .await;
        world.market.wait_for_problem("idle relayer", true).await;
    };
    // The order makes the relayer read the chain.
    let publish = async {
        assert_fails(user.publish(&order).await, "cannot read the chain");
        core::future::pending::<()>().await;
    };
    tokio::select! { () = shown => {}, () = publish => {} }
    assert!(!world.market.problems().await.contains("missing relayer"));
    world.market.nodes.kill("relayer");
    world.market.wait_for_problem("missing relayer", true).await;
}

async fn quote_trade_and_cancel(world: &World) {
    let World { usdc, near, .. } = world;
    let nodes = [world.node().await, world.node().await];
    let user = world.user(&nodes[0], "alice").await.unwrap();
    let solver = world.solver(&nodes[1]).await.unwrap();
    let mut requests = solver
        .requests(Filter::new().token_in(usdc, 1000..=2000))
        .await
        .unwrap();

    // The filter keeps this order from the solver.
    let unwanted = world.order(&user, 999).await;
    let mut pending = user.publish(&unwanted).await.unwrap();
    for (amount, price) in [(Exact::In(1200), 900), (Exact::Out(500), 700)] {
        let (offers, quote) = tokio::join!(user.quotes(usdc, near, amount), async {
            let request = within("a request", requests.next()).await.unwrap();
            assert_eq!(request.user, None);
            solver.quote(&request, price).await.unwrap()
        });
        let (offer, alice) = (&offers.unwrap()[0], &Account::named("alice"));
        let before = world.chain.balances(alice);
        let order = user.sign_offer(offer).await.unwrap();
        world
            .assert_settles(user.publish(&order).await.unwrap())
            .await;
        world.assert_settles(quote).await;
        assert_eq!(
            world.chain.balances(alice),
            [
                before[0] - offer.amount_in.cast_signed(),
                before[1] + offer.amount_out.cast_signed()
            ]
        );
        assert_fails(user.cancel(&order).await, "nonce was already used");
    }

    let limit = user.publish(&world.order(&user, 1500).await).await.unwrap();
    let request = within("the order", requests.next()).await.unwrap();
    let (best, worse) = tokio::join!(solver.quote(&request, 1600), solver.quote(&request, 1550));
    world.assert_settles(limit).await;
    world.assert_settles(best.unwrap()).await;
    assert_eq!(
        within("the loss", worse.unwrap().outcome()).await.unwrap(),
        Status::Lost
    );

    world
        .assert_settles(user.cancel(&unwanted).await.unwrap())
        .await;
    assert!(matches!(
        pending.outcome().await.unwrap(),
        Status::Dropped(_)
    ));
    // Concurrent orders share a call, and each gets its own verdict.
    let amounts = [7, 1 << 100, 8, 1 << 101, 9];
    let orders = join_all(amounts.map(|amount| world.order(&user, amount))).await;
    let verdicts = join_all(orders.iter().map(|it| user.publish(it))).await;
    for (amount, verdict) in amounts.into_iter().zip(verdicts) {
        match verdict {
            Ok(tracker) => assert!(amount < 10 && *tracker.status() == Status::Pending),
            Err(why) => assert!(amount > 10 && matches!(why, Error::Refused(_)), "{why}"),
        }
    }
    let unsent = world.order(&user, 5).await;
    assert_eq!(
        *user.follow(unsent.hash()).await.unwrap().status(),
        Status::Unknown
    );
    for node in nodes {
        node.close().await;
    }
    assert!(matches!(user.publish(&unsent).await, Err(Error::Closed)));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_accepted_intent_is_lost_or_repeated_when_leaders_are_killed() {
    let mut world = World::start("library-kills", Market::protect);
    let nodes = [world.node().await, world.node().await];
    let user = world.user(&nodes[0], "alice").await.unwrap();
    let solver = world.solver(&nodes[1]).await.unwrap();
    let mut requests = solver.requests(Filter::new()).await.unwrap();
    let solving = tokio::spawn(async move {
        loop {
            let request = requests.next().await.unwrap();
            let quoted = solver.quote(&request, request.min_amount_out).await;
            assert!(
                matches!(
                    quoted,
                    Ok(_) | Err(Error::Refused(Refusal::WindowClosed | Refusal::NotOpen))
                ),
                "{quoted:?}"
            );
        }
    });
    for _ in 0..2 {
        let orders = join_all((0..6).map(|_| world.order(&user, 1000))).await;
        let saved = serde_json::to_string(&orders[2..]).unwrap();
        let mut trackers = join_all(orders[..3].iter().map(|it| user.publish(it))).await;
        let leader = world.market.leader();
        world.market.nodes.kill(leader);
        let restored: Vec<Order> = serde_json::from_str(&saved).unwrap();
        trackers.extend(join_all(restored.iter().map(|it| user.publish(it))).await);
        for tracker in trackers {
            world.assert_settles(tracker.unwrap()).await;
        }
        world.market.nodes.restart(leader);
    }
    assert_eq!(
        world.chain.balances(&Account::named("alice")),
        [FUNDS[0] - 12 * 1000, FUNDS[1] + 12 * 999]
    );
    assert!(!solving.is_finished());
    solving.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_repeats_no_old_request_and_a_missing_relayer_is_named() {
    let mut world = World::start("library-restart", Market::protect);
    let node = world.node().await;
    let (user, solver) = (
        world.user(&node, "alice").await.unwrap(),
        world.solver(&node).await.unwrap(),
    );
    let old = world.order(&user, 10).await;
    user.publish(&old).await.unwrap();
    world.assert_settles(user.cancel(&old).await.unwrap()).await;
    assert_eq!(
        user.quotes(&world.usdc, &world.near, Exact::In(10))
            .await
            .unwrap(),
        []
    );
    let mut requests = solver.requests(Filter::new()).await.unwrap();
    for name in AUCTIONEERS {
        world.market.nodes.kill(name);
    }
    for name in AUCTIONEERS {
        world.market.nodes.restart(name);
    }
    let new = user.publish(&world.order(&user, 20).await).await.unwrap();
    assert_eq!(
        within("a request", requests.next()).await.unwrap().id,
        new.hash()
    );

    world.market.nodes.kill("relayer");
    let order = user
        .sign(Vec::new(), Duration::from_hours(1))
        .await
        .unwrap();
    let mut tracker = user.publish(&order).await.unwrap();
    world
        .market
        .nodes
        .wait_for_line("0", "no relayer is running");
    assert_fails(
        within("the error", tracker.outcome()).await,
        "no relayer is running",
    );
    world.market.nodes.restart("relayer");
    world.assert_settles(tracker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_files_and_exhausted_quotas_are_named() {
    let world = World::start("library-mistakes", Market::protect);
    let node = world.node().await;
    let user = world.user(&node, "alice").await.unwrap();
    let other_key = format!("auctioneer_key = \"{}\" #", SecretKey::generate().public());
    for (from, to, cause) in [
        ("3000", "2000", "window_ms"),
        ("\"main\"", "\"other\"", "cannot bind to the market"),
        ("auctioneer_key", &other_key, "the file of another market"),
    ] {
        assert_fails(
            User::bind(
                &node,
                &world.file(from, to),
                world.credentials("alice", "alice"),
            )
            .await,
            cause,
        );
    }
    let [original, copy] = ["0.toml", "copy.toml"].map(|name| world.market.directory.file(name));
    let text = fs::read_to_string(original).unwrap();
    fs::write(&copy, text.replace("auctioneer_key", "#")).unwrap();
    assert_fails(near_intents::Market::read(copy), "no `auctioneer_key`");
    let impostor = User::bind(
        &node,
        &world.file("", ""),
        world.credentials("alice", "bob"),
    )
    .await
    .unwrap();
    assert_fails(
        impostor.publish(&world.order(&impostor, 10).await).await,
        "public key",
    );
    assert_fails(
        user.publish(&world.order(&user, 1 << 100).await).await,
        "insufficient balance",
    );

    let stranger = User::bind(&node, &world.file("", ""), Account::implicit(9).wallet)
        .await
        .unwrap();
    // Each auctioneer allows 20, and a failed call may move the user to another.
    for _ in 0..70 {
        let order = stranger
            .sign(Vec::new(), Duration::from_mins(5))
            .await
            .unwrap();
        if let Err(why) = stranger.publish(&order).await {
            return assert!(matches!(why, Error::Quota(_)), "{why}");
        }
    }
    panic!("an account without funds has no quota");
}

#[tokio::test(flavor = "multi_thread")]
async fn tickets_admit_one_role_until_they_are_revoked() {
    let world = World::start("library-tickets", |market| {
        fs::write(
            market.directory.file("office"),
            SecretKey::from_bytes(&[7; 32]).public().to_string(),
        )
        .unwrap();
        fs::write(market.directory.file("revoked"), "").unwrap();
        let rule = |role| {
            format!(
                "tickets.{role} = {{ keys = 'office', audience = '{role}', revocations = 'revoked' }}\n"
            )
        };
        market.replace_in_config(
            "contract",
            &format!("{}{}contract", rule("users"), rule("solvers")),
        );
    });
    let nodes @ [first, second] = &[world.node().await, world.node().await];
    assert_fails(world.user(first, "alice").await, "this node presents none");
    for (node, role) in nodes.iter().zip(["users", "solvers"]) {
        let ticket = JwtTicketBuilder::new(EdDsaSigningKey::from_bytes([7; 32]))
            .audience(role)
            .expires_in(mosaik::tickets::ChronoDuration::hours(1));
        node.discovery()
            .add_ticket(ticket.build(&node.local().id()));
    }
    assert_fails(
        world.solver(first).await,
        "requires a ticket of its solvers",
    );
    let user = world.user(first, "alice").await.unwrap();
    let mut requests = world
        .solver(second)
        .await
        .unwrap()
        .requests(Filter::new())
        .await
        .unwrap();
    let order = world.order(&user, 10).await;
    user.publish(&order).await.unwrap();
    assert_eq!(
        within("the order", requests.next()).await.unwrap().id,
        order.hash()
    );

    let revoked = nodes
        .each_ref()
        .map(|node| format!("peer {}\n", node.local().id()));
    fs::write(world.market.directory.file("revoked"), revoked.concat()).unwrap();
    within("the revocation", async {
        while requests.next().await.is_ok() {}
    })
    .await;
    assert_fails(user.publish(&order).await, "revoked");
}
