//! Each kind of item works between users and operators, and enforces its tickets.

use {
    super::{Config, Desk, FRONT, bound, clerks, make_clerk},
    crate::support::{network_id, node, succeeds, two_nodes, until, within},
    mosaik::{
        collections,
        deployments::{Access, Deployment},
        futures::SinkExt,
    },
};

#[tokio::test]
async fn every_kind_of_item_connects_users_and_operators() {
    let (client, operator) = two_nodes().await;
    let config = Config {
        clients: clerks(),
        servers: clerks(),
        ..FRONT
    };
    make_clerk(&operator);
    make_clerk(&client);
    let server = Desk::serve(&operator, &config).unwrap();
    let double = server.double().serve(|n, _| async move { Ok(2 * n) });
    let _double = double.unwrap();
    let handles = bound(&client, &config).await;
    assert_eq!(succeeds("a call", handles.double().call(2)).await, 4);
    let local = server.handles().double();
    assert_eq!(succeeds("a local call", local.call(3)).await, 6);

    let (mut news, mut orders) = (handles.news(), server.orders());
    let (mut editor, mut buyer) = (server.news(), handles.orders());
    succeeds("news", editor.send("open".to_owned())).await;
    succeeds("an order", buyer.send(7)).await;
    assert_eq!(within("news", news.recv()).await.unwrap(), "open");
    assert_eq!(within("an order", orders.recv()).await, Some(7));

    let (prices, notes) = (server.prices(&operator), server.notes(&operator));
    within("the prices", prices.when().online()).await;
    within("the notes", notes.when().online()).await;
    let (listed, noted) = (handles.prices(&client), handles.notes(&client));
    within("the notes", noted.when().online()).await;
    succeeds("a price", prices.insert(1, 2)).await;
    succeeds("a note", noted.insert(3, 4)).await;
    let is_shared = || (listed.get(&1), notes.get(&3)) == (Some(2), Some(4));
    until("both writes arrive", is_shared).await;
}

#[tokio::test]
async fn each_rule_is_checked_by_the_other_side() {
    let network = node(network_id()).await;
    // One validator for users and two for operators tell the rules apart.
    let config = Config {
        clients: clerks(),
        servers: clerks().and(&clerks()),
        ..FRONT
    };
    let server = Desk::serve(&network, &config).unwrap();
    let handles = server.handles();
    let caller = handles.double();
    let auth = caller.config();
    assert_eq!((auth.caller_auth.len(), auth.handler_auth.len()), (1, 2));
    let checked = [
        server.news().config().ticket_validators.len(),
        server.orders().config().ticket_validators.len(),
        handles.news().config().ticket_validators.len(),
        handles.orders().config().ticket_validators.len(),
    ];
    assert_eq!(checked, [1, 1, 2, 2]);
}

#[tokio::test]
async fn a_node_without_a_ticket_cannot_call_or_write() {
    let (stranger, operator) = two_nodes().await;
    let config = Config {
        clients: clerks(),
        servers: Access::OPEN.and(&clerks()),
        ..FRONT
    };
    make_clerk(&operator);
    let server = Desk::serve(&operator, &config).unwrap();
    let _double = server.double().serve(|n, _| async move { Ok(n) }).unwrap();
    let handles = bound(&stranger, &config).await;
    let error = within("a call", handles.double().call(1))
        .await
        .unwrap_err();
    assert_eq!(error.has_run(), Some(false), "{error}");

    let prices = server.prices(&operator);
    within("the prices", prices.when().online()).await;
    let posing = Desk::serve(&stranger, &config).unwrap().prices(&stranger);
    let write = within("a write", posing.insert(1, 1)).await;
    assert!(
        matches!(write, Err(collections::Error::NotAllowed(_))),
        "{write:?}"
    );
}

#[tokio::test]
async fn a_writer_that_fails_the_users_rule_of_its_collection_is_told() {
    let log = super::capture_log();
    let network = node(network_id()).await;
    let config = Config {
        clients: clerks(),
        ..FRONT
    };
    let _notes = Desk::serve(&network, &config).unwrap().notes(&network);
    let is_told = || log().contains("writes to the collection `notes`");
    until("the warning", is_told).await;
}
