//! Measures the cost of ticket validation, and its effect on stream throughput.

use {
    crate::{
        measure::Counter,
        nodes,
        report::{Benchmark, Figure, Goal, Outcome},
        streams::Stage,
    },
    core::time::Duration,
    mosaik::{
        Digest, Network, SecretKey,
        network::Preset,
        tdx::{self, CollateralStore, Quote, TICKET_CLASS, Tdx},
        tee::{
            cca, snp,
            testing::{Publication, Vendor, cca::Device},
        },
        tickets::{
            ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, Ticket, admitted_of,
            time_of_known_verdicts,
        },
    },
    std::time::{Instant, SystemTime},
};

pub(crate) const FIGURES: &[Benchmark] = &[
    Figure::new("tickets-check", "check of an EdDSA token", "µs")
        .with_goal(Goal::AtMost(200.0))
        .by(|runtime, window| runtime.block_on(check_token(false, window))),
    Figure::new(
        "tickets-known",
        "admission of a peer whose ticket was checked before",
        "µs",
    )
    .with_goal(Goal::AtMost(1.0))
    .by(|runtime, window| runtime.block_on(check_token(true, window))),
    Figure::new(
        "tickets-tdx",
        "check of a TDX quote from a new machine",
        "µs",
    )
    .with_goal(Goal::AtMost(1_000.0))
    .by(|_, window| check_tdx(window)),
    Figure::new(
        "tickets-snp",
        "uncached check of a real SEV-SNP report",
        "µs",
    )
    .with_goal(Goal::AtMost(1_000.0))
    .by(|_, window| check_snp(window)),
    Figure::new(
        "tickets-cca",
        "uncached check of a simulated CCA token, on P-384",
        "µs",
    )
    .with_goal(Goal::AtMost(5_000.0))
    .by(|_, window| check_cca(window)),
    Figure::new(
        "tickets-beside",
        "8 B items while 1,000 new peers' TDX tickets are validated",
        "items/s",
    )
    .against("alone")
    .with_goal(Goal::RatioAtLeast(0.9))
    .by(|runtime, window| runtime.block_on(beside(window)).0),
    Figure::new(
        "tickets-thousand",
        "validation of 1,000 new peers' TDX tickets beside a saturated stream",
        "s",
    )
    .by(|runtime, window| runtime.block_on(beside(window)).1),
];

/// The number of peers that request admission simultaneously.
const PEERS: usize = 1_000;

/// The number of ticket checks that are timed together as one batch.
const ROUNDS: u32 = 100;

/// Measures the check of a token, or the admission of a peer whose token is `known`.
async fn check_token(known: bool, window: Duration) -> Outcome {
    let builder = Network::builder(Digest::random()).with_preset(Preset::Isolated);
    let network = builder.build().await.expect("a node starts on loopback");
    let peer = network.local().id();
    let key = EdDsaSigningKey::random();
    let tickets = JwtTicketBuilder::new(key.clone()).expires_in(ChronoDuration::hours(1));
    let ticket = tickets.build(&peer);
    let policy = Jwt::with_key(key.verifying_key());
    network.discovery().add_ticket(ticket.clone());
    let (started, mut time, mut rounds) = (Instant::now(), Duration::ZERO, 0);
    while started.elapsed() < window {
        time += if known {
            time_of_known_verdicts(&network, policy.clone(), ROUNDS).await
        } else {
            let (token, now) = (ticket.data(), SystemTime::now().into());
            let since = Instant::now();
            for _ in 0..ROUNDS {
                let checked = policy.check(token, peer.as_bytes(), now);
                assert!(checked.is_ok(), "the ticket is valid");
            }
            since.elapsed()
        };
        rounds += ROUNDS;
    }
    Outcome::alone(time.as_secs_f64() * 1e6 / f64::from(rounds))
}

/// Measures the time to verify quotes from distinct machines that share the same collateral.
fn check_tdx(window: Duration) -> Outcome {
    const MACHINES: usize = 200;
    let (vendor, requirements) = (Vendor::new(), tdx::Requirements::DEFAULT);
    let (anchor, now) = (vendor.anchor(), SystemTime::now().into());
    let collateral = vendor.publish(&Publication::at(now));
    let (started, mut time, mut rounds) = (Instant::now(), Duration::ZERO, 0);
    while started.elapsed() < window {
        let quotes: Vec<_> = (0..MACHINES)
            .map(|_| vendor.device().quote(&[0; 64]))
            .collect();
        let since = Instant::now();
        for quote in &quotes {
            let quote = Quote::parse(quote).expect("the quote parses");
            let checked = tdx::verify(&quote, &collateral, &anchor, now, &requirements);
            checked.expect("the quote is valid");
        }
        time += since.elapsed();
        rounds += MACHINES;
    }
    Outcome::alone(time.as_secs_f64() * 1e6 / rounds as f64)
}

fn check_snp(window: Duration) -> Outcome {
    let evidence = testkit::vectors::snp_evidence();
    // Verify as of the start of 2026, when the sample's certificate was valid.
    let then = SystemTime::UNIX_EPOCH + Duration::from_hours(490_896);
    let requirements = snp::Requirements::DEFAULT
        .allow_any_firmware()
        .allow_revoked_authorities();
    time_each(window, || {
        let report = snp::Report::parse(&evidence).expect("the report parses");
        snp::verify(&report, then.into(), &requirements).expect("the report is valid");
    })
}

fn check_cca(window: Duration) -> Outcome {
    let device = Device::new();
    let (token, keys) = (device.token(&[0; 64]), [device.platform_key()]);
    time_each(window, || {
        drop(cca::verify(&token, &keys).expect("the token is valid"));
    })
}

fn time_each(window: Duration, check: impl Fn()) -> Outcome {
    let (started, mut rounds) = (Instant::now(), 0);
    while started.elapsed() < window {
        check();
        rounds += 1;
    }
    Outcome::alone(started.elapsed().as_secs_f64() * 1e6 / f64::from(rounds))
}

/// Returns a store with the collateral that `vendor` publishes at the time `now`.
pub(crate) fn collateral_of(vendor: &Vendor, now: SystemTime) -> CollateralStore {
    let store = CollateralStore::new(vendor.anchor());
    let added = store.add(vendor.publish(&Publication::at(now.into())), now.into());
    added.expect("the collateral is valid");
    store
}

/// Measures a stream's rate while `PEERS` tickets are validated, and the time to validate them.
async fn beside(window: Duration) -> (Outcome, Outcome) {
    let (vendor, now) = (Vendor::new(), SystemTime::now());
    let store = collateral_of(&vendor, now);
    let node = nodes::start(None).await;
    let network = *node.network_id();
    let tickets: Vec<_> = (0..PEERS)
        .map(|_| {
            let peer = SecretKey::generate().public();
            // Each peer has a different simulated processor.
            let ticket = vendor
                .device()
                .ticket(*peer.as_bytes(), network, now.into());
            (peer, Ticket::new(TICKET_CLASS, ticket.into()))
        })
        .collect();
    let stage = Stage::set(1, 4_096).await;
    let measured = stage.flowing(0.0_f64, async |counter: Counter| {
        let before = counter.rate(window / 2).await;
        let (started, items) = (Instant::now(), counter.get());
        let policy = Tdx::any_genuine().with_collateral(store);
        let admitted = admitted_of(&node, policy, tickets).await;
        assert_eq!(admitted, PEERS, "all tickets are valid");
        let (took, items) = (started.elapsed(), counter.get() - items);
        let after = counter.rate(window / 2).await;
        let alone = f64::midpoint(before.a_second, after.a_second);
        let rate = items as f64 / took.as_secs_f64();
        (
            Outcome::against(rate, alone),
            Outcome::alone(took.as_secs_f64()),
        )
    });
    let measured = measured.await;
    node.close().await;
    measured
}
