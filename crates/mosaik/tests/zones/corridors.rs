//! Data that travels along a chain of zones.

use {
    super::{Guest, World, images},
    crate::support::{succeeds, until, within},
    futures::{SinkExt, StreamExt},
    mosaik::{
        Network, StreamId,
        streams::{Consumer, consumer::ConsumerEvent},
        zones::{Corridor, CorridorError, Zone},
    },
    std::time::Duration,
};

/// Founds zones with one guest each. The guest of zone `n` runs the program `n`.
async fn chain<const N: usize>(world: &World) -> (Corridor, [Zone; N], Vec<Guest>) {
    let zones: [Zone; N] = core::array::from_fn(|nth| world.zone(&format!("zone {nth}")));
    let corridor = Corridor::new("orders", zones.clone());
    let guests = (0..).zip(&zones).map(async |(program, zone)| {
        let manifest = world.sign(zone, 1, images(&[program]).with_corridor(&corridor));
        world
            .found(zone, &manifest, program, &[None])
            .await
            .remove(0)
    });
    let guests = futures::future::join_all(guests).await;
    (corridor, zones, guests)
}

/// Subscribes to a hop without the corridor's checks, and waits for the producer's refusal.
async fn eavesdrop(network: &Network, hop: StreamId) -> Consumer<String> {
    let consumer = network.streams().consumer().with_stream_id(hop).build();
    let event = within("the producer answers", consumer.events().next()).await;
    assert!(
        matches!(event, Some(ConsumerEvent::Refused { .. })),
        "{event:?}"
    );
    consumer
}

// Guarantees: A4
#[tokio::test(flavor = "multi_thread")]
async fn each_hop_delivers_only_to_the_next_zone() {
    let world = World::new().await;
    let (corridor, _, guests) = chain::<3>(&world).await;
    let (wallet, outsider) = (world.outsider().await, world.outsider().await);
    let mut producers =
        vec![succeeds("the chain is verified", corridor.enter::<String>(&wallet)).await];
    producers.extend(
        guests[..2]
            .iter()
            .map(|it| corridor.producer(it).expect("opened")),
    );
    let hops: Vec<_> = producers.iter().map(|it| *it.stream_id()).collect();
    let mut spies = [
        eavesdrop(&outsider, hops[0]).await,
        eavesdrop(&outsider, hops[2]).await,
        eavesdrop(&guests[1].parent, hops[0]).await,
        eavesdrop(&guests[2].parent, hops[0]).await,
        eavesdrop(&guests[2].parent, hops[1]).await,
    ];
    // The wallet and the first zone try to skip hops by producing for the last zone themselves.
    let shortcuts = [&wallet, &guests[0].parent].map(|network| {
        let producer = network
            .streams()
            .producer::<String>()
            .with_stream_id(hops[2]);
        producer.build().expect("opened")
    });

    let mut item = "marker".to_owned();
    for (producer, guest) in producers.iter_mut().zip(&guests) {
        let mut consumer = corridor.consumer::<String>(guest).expect("opened");
        succeeds("it is sent", producer.send(item)).await;
        item = within("it arrives", consumer.recv())
            .await
            .expect("an item");
        assert_eq!(
            (producer.consumers().count(), consumer.producers().count()),
            (1, 1)
        );
        let is_last = |consumer: mosaik::streams::status::ChannelInfo| {
            *consumer.peer().id() == guests[2].parent.local().id()
        };
        assert!(!shortcuts.iter().any(|it| it.consumers().any(is_last)));
    }
    assert_eq!(item, "marker");
    assert!(spies.iter_mut().all(|spy| spy.try_recv().is_err()));
    assert!(matches!(
        corridor.producer::<String>(&guests[2]),
        Err(CorridorError::Ends(_))
    ));
}

// Guarantees: A4
#[tokio::test(flavor = "multi_thread")]
async fn calls_cannot_skip_a_hop() {
    let world = World::new().await;
    let (corridor, _, guests) = chain::<2>(&world).await;
    let handler = corridor
        .handler::<u32, u32, ()>(&guests[1])
        .expect("opened");
    let _vault = handler
        .serve(async |number, _| Ok(number + 1))
        .expect("served");
    let next = corridor.caller::<u32, u32, ()>(&guests[0]).expect("opened");
    assert_eq!(succeeds("the gateway calls", next.call(1)).await, 2);

    let wallet = world.outsider().await;
    let direct = wallet
        .functions()
        .caller::<u32, u32, ()>()
        .with_function_id(*next.function_id());
    let direct = direct.build();
    within("the vault is found", direct.when().online()).await;
    let refusal = direct.call(1).await.expect_err("refused");
    assert_eq!(refusal.has_run(), Some(false), "{refusal}");
}

// Guarantees: A4
#[tokio::test(flavor = "multi_thread")]
async fn a_sender_needs_every_zone_to_list_the_corridor() {
    let world = World::new().await;
    let (corridor, [gateway, vault], guests) = chain::<2>(&world).await;
    let wallet = world.outsider().await;
    let enter = async |zones: &[&Zone], name: &str| {
        let corridor = Corridor::new(name, zones.iter().copied().cloned());
        corridor
            .with_timeout(Duration::from_secs(1))
            .enter::<u32>(&wallet)
            .await
            .err()
    };
    let mut entrance = succeeds("the chain is verified", corridor.enter::<u32>(&wallet)).await;
    let not_listed = |zone: &Zone| Some(CorridorError::NotListed(zone.name().to_owned()));
    assert_eq!(
        enter(&[&gateway, &vault], "other").await,
        not_listed(&gateway)
    );
    assert_eq!(enter(&[&vault], "orders").await, not_listed(&vault));
    assert_eq!(
        enter(&[&vault, &gateway], "orders").await,
        not_listed(&vault)
    );
    assert_eq!(
        enter(&[&vault, &vault], "orders").await,
        Some(CorridorError::Invalid)
    );
    let absent = Some(CorridorError::NoManifest("absent".to_owned()));
    assert_eq!(enter(&[&world.zone("absent")], "orders").await, absent);

    let mut input = corridor.consumer::<u32>(&guests[0]).expect("opened");
    succeeds("it is sent", entrance.send(1)).await;
    assert_eq!(within("it arrives", input.recv()).await, Some(1));
    let withdrawn = world.sign(&vault, 2, images(&[1]));
    succeeds(
        "the last zone withdraws",
        world.owner(&vault, &withdrawn).publish(),
    )
    .await;
    until("the first hop stops", || entrance.consumers().count() == 0).await;
    assert_eq!(
        enter(&[&gateway, &vault], "orders").await,
        not_listed(&vault)
    );
}
