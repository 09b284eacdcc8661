//! Members that their host keeps on an older manifest, where they could serve an evicted guest.
//!
//! A real member takes a manifest from any peer, so an attested node that publishes a fixed one
//! stands in for it.

use {
    super::{World, images},
    crate::support::{lossless_producer, node_knowing, succeeds, until, within},
    chrono::{TimeDelta, Utc},
    futures::{FutureExt, SinkExt, StreamExt},
    mosaik::{
        Network,
        streams::consumer::ConsumerEvent,
        tdx::NetworkTdxExt,
        tickets::Ticket,
        zones::{Corridor, Grace, Manifest, Rules},
    },
};

fn publish(node: &Network, manifest: &Manifest) {
    let (discovery, zone) = (node.discovery(), *manifest.zone());
    discovery.replace_ticket(Ticket::new(
        zone.derive("manifest"),
        manifest.to_json().into(),
    ));
    discovery.add_tags(zone);
}

/// Starts a node that runs the program 7 in the network of `peer`, and stays on `manifest`.
async fn kept_on(world: &World, manifest: &Manifest, peer: &Network) -> Network {
    let node = node_knowing(*peer.network_id(), peer).await;
    publish(&node, manifest);
    let tdx = node.tdx().with_source(world.device(7));
    tdx.install_own_ticket().expect("installed");
    node
}

/// Waits until `manifest` is the only one of its zone that `node` publishes.
async fn takes(node: &Network, manifest: &Manifest) {
    until("the manifest is taken", || {
        let entry = node.discovery().me();
        let tickets = entry.tickets_of(manifest.zone().derive("manifest"));
        tickets
            .map(|it| Manifest::parse(it.data()))
            .eq([Ok(manifest.clone())])
    })
    .await;
}

// Guarantees: A4
#[tokio::test(flavor = "multi_thread")]
async fn open_hops_leave_out_a_member_that_has_missed_an_eviction_from_any_zone() {
    let world = World::new().await;
    let [gateway, vault] = ["gateway", "vault"].map(|name| world.zone(name));
    let corridor = Corridor::new("orders", [gateway.clone(), vault.clone()]);
    let sign =
        |zone, version, rules: Rules| world.sign(zone, version, rules.with_corridor(&corridor));
    let member = kept_on(&world, &sign(&gateway, 1, images(&[7])), &world.network).await;
    let mut lenient = images(&[9]);
    lenient.grace = Some(Grace {
        levels_since: Utc::now(),
        until: Utc::now() + TimeDelta::days(1),
    });
    let lenient = sign(&vault, 1, lenient);
    publish(&world.network, &lenient);

    let wallet = world.outsider().await;
    let entrance = succeeds("it is verified", corridor.enter::<u32>(&wallet)).await;
    let caller = succeeds("it is verified", corridor.call::<(), (), ()>(&wallet)).await;
    // This manifest evicts nobody, so the member need not have it.
    let wider = sign(&gateway, 2, images(&[7, 8]));
    publish(&world.network, &wider);
    takes(&wallet, &wider).await;
    let consumer = member.streams().consumer::<u32>();
    let _consumer = consumer.with_stream_id(*entrance.stream_id()).build();
    let handler = member.functions().handler::<(), (), ()>();
    let handler = handler.with_function_id(*caller.function_id());
    let _handler = handler.serve(async |(), _| Ok(())).expect("served");
    let receivers = async |what: &str, count: usize| {
        let handlers = || usize::from(caller.when().is_online());
        until(what, || {
            entrance.consumers().count() == count && handlers() == count
        })
        .await;
    };
    let (id, function) = (member.local().id(), *caller.function_id());
    until("the wallet knows the handler", || {
        let catalog = wallet.discovery().catalog();
        let entry = catalog.get(&id);
        entry.is_some_and(|entry| entry.functions().contains(&function))
    })
    .await;
    assert!(
        !caller.when().is_online(),
        "the vault's manifest is missing"
    );
    assert_eq!(entrance.consumers().count(), 0);
    publish(&member, &lenient);
    receivers("the member has both manifests", 1).await;
    publish(&member, &wider);

    let revoking = images(&[7]).revoke(format!("processor {}", "ab".repeat(16)));
    for (what, manifest) in [
        ("an image is removed", sign(&gateway, 3, images(&[7]))),
        ("a version is skipped", sign(&gateway, 5, images(&[7]))),
        ("a processor is revoked", sign(&gateway, 6, revoking)),
        ("the vault's grace ends", sign(&vault, 2, images(&[9]))),
    ] {
        publish(&world.network, &manifest);
        receivers(what, 0).await;
        publish(&member, &manifest);
        receivers("the member has followed", 1).await;
    }
}

// Guarantees: A4
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_missed_an_eviction_gets_no_answers_from_the_next_zone() {
    let world = World::new().await;
    let [gateway, vault] = ["gateway", "vault"].map(|name| world.zone(name));
    let corridor = Corridor::new("orders", [gateway.clone(), vault.clone()]);
    let sign =
        |zone, version, rules: Rules| world.sign(zone, version, rules.with_corridor(&corridor));
    let member = kept_on(&world, &sign(&gateway, 1, images(&[7, 8])), &world.network).await;
    let guests = world
        .found(&vault, &sign(&vault, 1, images(&[9])), 9, &[None])
        .await;
    let handler = corridor.handler::<(), (), ()>(&guests[0]).expect("opened");
    let handler = handler.serve(async |(), _| Ok(())).expect("served");
    let caller = member.functions().caller::<(), (), ()>();
    let caller = caller.with_function_id(*handler.function_id()).build();
    succeeds("it is answered", caller.call(())).await;

    let evicting = sign(&gateway, 2, images(&[7]));
    publish(&world.network, &evicting);
    takes(&guests[0].parent, &evicting).await;
    let refusal = caller.call(()).await.expect_err("refused");
    assert_eq!(refusal.has_run(), Some(false), "{refusal}");
}

// Guarantees: A1, A4
#[tokio::test(flavor = "multi_thread")]
async fn timed_a_member_drops_evicted_and_outdated_peers_before_a_sender_reaches_it() {
    let world = World::new().await;
    let zone = world.zone("vault");
    let corridor = Corridor::new("orders", [zone.clone()]);
    let first = world.sign(&zone, 1, images(&[7, 8]).with_corridor(&corridor));
    let guests = world.found(&zone, &first, 7, &[None, None]).await;
    let evicted = world.join(&zone, 8, None).await;
    let outdated = kept_on(&world, &first, &guests[0]).await;
    let mut inside = lossless_producer::<u32>(&guests[0]);
    let peers: [&Network; 3] = [&guests[1], &evicted, &outdated];
    let [mut kept, mut lost @ ..] = peers.map(|it| it.streams().consume::<u32>());
    until("all have subscribed", || inside.consumers().count() == 3).await;
    let mut events = kept.events();

    // Only the sender has the new manifest, and only the corridor publishes it.
    let wallet = crate::support::node(*world.network.network_id()).await;
    let second = world.sign(&zone, 2, images(&[7]).with_corridor(&corridor));
    let given = Ticket::new(zone.id().derive("manifest"), second.to_json().into());
    wallet.discovery().add_ticket(given.clone());
    let mut entrance = succeeds("it is verified", corridor.enter::<u32>(&wallet)).await;
    wallet.discovery().remove_ticket(given.id());
    let mut input = corridor.consumer::<u32>(&guests[0]).expect("opened");
    wallet.discovery().dial(world.network.local().addr()).await;

    succeeds("it is sent", entrance.send(1)).await;
    let item = within("it arrives", input.recv()).await.expect("an item");
    succeeds("it is passed on", inside.send(item)).await;
    assert_eq!(within("it arrives", kept.recv()).await, Some(1));
    until("the others are gone", || inside.consumers().count() == 1).await;
    assert!(lost.iter_mut().all(|it| it.try_recv().is_err()));
    while let Some(event) = events.next().now_or_never().flatten() {
        assert!(
            matches!(event, ConsumerEvent::Connected { .. }),
            "{event:?}"
        );
    }

    publish(&outdated, &second);
    until("a member that follows returns", || {
        inside.consumers().count() == 2
    })
    .await;
}
