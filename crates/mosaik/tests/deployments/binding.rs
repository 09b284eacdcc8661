//! Binding finds a server or explains why there is none.

use {
    super::{Config, Desk, FRONT, Window, bound, clerks, make_clerk, refusal, sees},
    crate::support::{
        network_id, node, node_knowing, succeeds, tickets::Clerks, two_nodes, until, within,
    },
    mosaik::{
        Network,
        deployments::{
            Access, BindError, BindOptions, Configuration, Deployment, Instance, ServeError,
            advertised,
        },
        tickets::Ticket,
    },
    std::{borrow::Cow, net::UdpSocket, time::Instant},
    testkit::seconds,
};

fn differing(error: BindError) -> Vec<String> {
    match error {
        BindError::FingerprintMismatch { differing, .. } => differing,
        other => panic!("not a mismatch: {other}"),
    }
}

#[tokio::test]
async fn a_failed_bind_names_its_cause() {
    let id = network_id();
    let client = node(id).await;
    assert_eq!(
        refusal::<Desk>(&client, &FRONT).await,
        BindError::Unreachable
    );

    let operator = node_knowing(id, &client).await;
    let _server = Desk::serve(&operator, &FRONT).unwrap();
    sees(&client, &operator).await;
    let other_name = refusal::<Desk>(&client, &Config::new("back")).await;
    assert_eq!(other_name, BindError::NotServed);

    let config = Config {
        clients: clerks(),
        ..FRONT.with_slots(9)
    };
    let error = refusal::<Desk>(&client, &config).await;
    assert!(
        error.to_string().contains("window.slots, clients"),
        "{error}"
    );
    assert!(error.to_string().contains("only a hint"), "{error}");
    assert_eq!(differing(error), ["window.slots", "clients"]);
}

// Guarantees: P1
#[tokio::test]
async fn timed_a_bind_fails_within_five_seconds_by_default() {
    let client = node(network_id()).await;
    let began = Instant::now();
    let outcome = Desk::bind(&client, &FRONT).await;
    assert_eq!(outcome.unwrap_err(), BindError::Unreachable);
    assert!(began.elapsed() < seconds(5));
}

#[tokio::test]
async fn fields_and_items_of_another_schema_are_named_in_both_directions() {
    #[derive(Configuration)]
    struct Old {
        #[flatten(1)]
        config: Config,
    }
    #[derive(Configuration)]
    struct Renamed {
        #[intent]
        instance: Instance,
        #[nested(1)]
        round: Window,
        #[content(2)]
        r#type: Cow<'static, [&'static str]>,
        #[access(3)]
        users: Access,
        #[access(4)]
        operators: Access,
    }
    #[derive(Configuration)]
    struct New {
        #[flatten(1)]
        config: Renamed,
        #[content(2)]
        added: u8,
    }
    mosaik::deployment!(First for Old, "s", schema: 1;);
    mosaik::deployment!(Second for New, "s", schema: 2; function f = () -> (););
    mosaik::deployment!(Gated for New, "s", schema: 2; function f = () -> (), users: |_| clerks(););

    let Config {
        instance,
        window,
        labels,
        ..
    } = FRONT;
    let config = Renamed {
        instance,
        round: window,
        r#type: labels,
        users: Access::OPEN,
        operators: Access::OPEN,
    };
    let (old, new) = (Old { config: FRONT }, New { config, added: 1 });
    let network = node(network_id()).await;
    let server = First::serve(&network, &old).unwrap();
    let expected = ["schema", "added", "f()"];
    assert_eq!(differing(refusal::<Second>(&network, &new).await), expected);
    drop(server);
    let _server = Second::serve(&network, &new).unwrap();
    assert_eq!(differing(refusal::<First>(&network, &old).await), expected);
    let gated = refusal::<Gated>(&network, &new).await;
    assert_eq!(differing(gated), ["f().users"]);
}

// Guarantees: P1
#[tokio::test]
async fn two_deployments_of_one_name_share_a_network_without_cross_talk() {
    let (client, operator) = two_nodes().await;
    let (narrow, wide) = (FRONT, FRONT.with_slots(64));
    let serve = |config: &Config| {
        let (server, slots) = (Desk::serve(&operator, config).unwrap(), config.window.slots);
        let handler = server.double().serve(move |_, _| async move { Ok(slots) });
        (server, handler.unwrap())
    };
    let _narrow = serve(&narrow);
    let first = bound(&client, &narrow).await;
    assert_eq!(first.binding().mismatches(), []);

    // The mismatching server is known first, and must not end the wait for the matching one.
    let second = tokio::spawn(Desk::bind_with(
        &client,
        &wide,
        BindOptions::default().with_timeout(seconds(60)),
    ));
    tokio::task::yield_now().await;
    let _wide = serve(&wide);
    let second = succeeds("the second bind", second).await.unwrap();
    assert_eq!(succeeds("a call", first.double().call(0)).await, 8);
    assert_eq!(succeeds("a call", second.double().call(0)).await, 64);
    let mismatches = first.binding().mismatches();
    assert_eq!(mismatches.len(), 1);
    assert_eq!(mismatches[0].differing, ["window.slots"]);
}

#[tokio::test]
async fn a_mismatch_after_binding_is_logged_once() {
    let log = super::capture_log();
    let (client, operator) = two_nodes().await;
    let at = |epoch| Config {
        instance: Instance::new("front").with_epoch(epoch),
        ..FRONT
    };
    let warnings = || log().matches("advertises another deployment").count();
    let handles = Desk::serve(&client, &FRONT).unwrap().handles();
    let is_listed = || !handles.binding().mismatches().is_empty();
    let server = Desk::serve(&operator, &at(1)).unwrap();
    until("the warning", || warnings() > 0).await;
    drop(server);
    until("the mismatch ends", || !is_listed()).await;
    let _again = Desk::serve(&operator, &at(1)).unwrap();
    until("the mismatch returns", is_listed).await;
    assert_eq!(handles.binding().mismatches()[0].differing, ["epoch"]);
    assert_eq!(warnings(), 1);
}

#[tokio::test]
async fn only_a_peer_that_satisfies_an_operators_rule_counts_as_a_server() {
    let (client, stranger) = two_nodes().await;
    let config = Config {
        servers: clerks(),
        ..FRONT
    };
    let _posing = Desk::serve(&stranger, &config).unwrap();
    stranger.discovery().add_ticket(Clerks::ticket(b"guest"));
    sees(&client, &stranger).await;
    let error = refusal::<Desk>(&client, &config).await;
    let BindError::ServersRefused { refused, .. } = &error else {
        panic!("{error}");
    };
    assert_eq!(refused.len(), 1);
    assert_eq!(refused[0].0, stranger.local().id());
    assert_eq!(refused[0].1.label(), "invalid");

    // A real server with another configuration explains more than the stranger does.
    let operator = node_knowing(*client.network_id(), &client).await;
    make_clerk(&operator);
    let _other = Desk::serve(&operator, &config.clone().with_slots(1)).unwrap();
    sees(&client, &operator).await;
    let error = refusal::<Desk>(&client, &config).await;
    let BindError::FingerprintMismatch {
        is_verified: true,
        peers,
        ..
    } = &error
    else {
        panic!("{error}");
    };
    assert_eq!(*peers, [operator.local().id()]);

    let _server = Desk::serve(&operator, &config).unwrap();
    bound(&client, &config).await;
}

#[tokio::test]
async fn tags_and_adverts_stay_until_their_last_holder_is_dropped() {
    let network = node(network_id()).await;
    let tag = Desk::fingerprint(&FRONT).instance_id();
    let state = |network: &Network| {
        let served = advertised(&network.discovery().catalog()).len();
        (network.discovery().me().tags().contains(&tag), served)
    };
    let [first, twin, other] =
        [FRONT, FRONT, FRONT.with_slots(1)].map(|config| Desk::serve(&network, &config).unwrap());
    let (clone, handles) = (first.clone(), bound(&network, &FRONT).await);
    drop(bound(&network, &FRONT).await);
    drop((first, twin));
    assert_eq!(state(&network), (true, 2));
    drop(clone);
    assert_eq!(state(&network), (true, 1));
    drop(other);
    assert_eq!(state(&network), (true, 0));
    drop(handles);
    until("the tag is removed", || state(&network) == (false, 0)).await;
}

#[tokio::test]
async fn damaged_adverts_neither_panic_nor_hide_a_server() {
    let (client, stranger) = two_nodes().await;
    let other = Desk::serve(&stranger, &FRONT.with_slots(1)).unwrap();
    let entry = stranger.discovery().me();
    let advert = entry.tickets().values().next().unwrap();
    for at in (0..advert.data.len()).step_by(5) {
        let mut flipped = advert.data.to_vec();
        flipped[at] ^= 0xff;
        for data in [advert.data.slice(..at), flipped.into()] {
            stranger
                .discovery()
                .add_ticket(Ticket::new(advert.class, data));
        }
    }
    sees(&client, &stranger).await;
    let error = refusal::<Desk>(&client, &FRONT).await;
    assert!(differing(error).contains(&"window.slots".to_owned()));
    assert!(!advertised(&client.discovery().catalog()).is_empty());
    let _server = Desk::serve(&client, &FRONT).unwrap();
    bound(&client, &FRONT).await;
    drop(other);

    let config = Config {
        instance: Instance::named("n".repeat(20_000)),
        ..FRONT
    };
    let error = Desk::serve(&client, &config).unwrap_err();
    assert!(matches!(error, ServeError::AdvertTooLarge { .. }));
}

#[tokio::test]
async fn handles_do_not_keep_a_closed_network_alive() {
    let network = node(network_id()).await;
    let sockets = network.local().endpoint().bound_sockets();
    let server = Desk::serve(&network, &FRONT).unwrap();
    let handles = bound(&network, &FRONT).await;
    let _opened = handles.idle();
    let waiting = Desk::bind(&network, &Config::new("back"));
    network.close().await;

    within("the binding notices", handles.binding().closed()).await;
    assert_eq!(waiting.await.unwrap_err(), BindError::Closed);
    assert!(within("a call", handles.double().call(1)).await.is_err());
    let is_free = || sockets.iter().all(|socket| UdpSocket::bind(socket).is_ok());
    until("the port is free", is_free).await;
    drop(server);
}

mosaik::declare::deployment! {
    Restricted for Config, "restricted", schema: 1;
    function double = u32 -> u32, operators: Config::servers;
    stream from_users orders = u32, operators: Config::servers;
    collection read_write notes = mosaik::collections::Map<u8, u8>;
}

mosaik::declare::deployment! {
    Unstated for Config, "restricted", schema: 1;
    function double = u32 -> u32, operators: Config::servers;
    stream from_users orders = u32;
    collection read_write notes = mosaik::collections::Map<u8, u8>;
}

#[tokio::test]
async fn an_operators_instance_must_say_who_may_serve_each_item() {
    let node = node(network_id()).await;
    let _server = Unstated::serve(&node, &FRONT).unwrap();
    succeeds("no operator", Unstated::bind(&node, &FRONT)).await;

    let config = Config {
        instance: Instance::new("owned").with_operator([7; 32]),
        ..FRONT
    };
    let Err(ServeError::NoOperatorsRule(error)) = Unstated::serve(&node, &config) else {
        panic!("the deployment is served");
    };
    assert_eq!(error.item, "orders");
    assert_eq!(refusal::<Unstated>(&node, &config).await, error.into());

    assert_eq!(
        Restricted::deployment_id(&config),
        Unstated::deployment_id(&config)
    );
    let _server = Restricted::serve(&node, &config).unwrap();
    succeeds("an open rule", Restricted::bind(&node, &config)).await;
}
