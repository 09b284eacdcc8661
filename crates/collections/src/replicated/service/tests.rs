//! Tests that need a peer which has the id of a group, but not its key.

use {
    super::*,
    crate::{
        Map,
        machine::tests::nodes,
        wire::{Answer, Read, Selection},
    },
    mosaik_messaging::functions::CallError,
    mosaik_node::cluster::positional::{Message, Refused},
    mosaik_peers::primitives::Digest,
    parking_lot::Mutex,
    std::sync::Arc,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_needs_a_proof_for_its_own_id_and_this_server() {
    let nodes = nodes(2).await;
    let map = Map::<u8, u8>::writer(&nodes[0], "map");
    map.when().online().await;
    let ([server, client], config) = (
        [0, 1].map(|at| nodes[at].local().id()),
        map.shared.group.config(),
    );
    let (functions, group) = (nodes[1].functions(), *map.group_id());
    let calls = functions
        .caller::<_, Message<Reply>, Refused<Fault>>()
        .with_function_id(CALL)
        .build();
    let scans = functions
        .caller::<_, Message<Page>, Refused<Fault>>()
        .with_function_id(SCAN)
        .build();
    for (from, to) in [
        (client, server),
        (server, client),
        (client, client),
        (server, server),
    ] {
        let (proof, stamp) = (wire::proof(config, &from, &to), None);
        let read = calls
            .call(Message(Call {
                history: None,
                sequence: None,
                witness: None,
                group,
                proof,
                stamp,
                body: Request::Read(vec![Read::Len]),
            }))
            .await;
        let mut pages = scans
            .call_stream(Message(Call {
                history: None,
                sequence: None,
                witness: None,
                group,
                proof,
                stamp,
                body: Scan::new(Selection::All, false),
            }))
            .await
            .unwrap();
        for outcome in [read.map(drop), pages.next().await.unwrap().map(drop)] {
            assert_eq!(outcome.is_ok(), (from, to) == (client, server));
            if let Err(error) = outcome {
                assert!(
                    matches!(error, CallError::Application(Message(refusal)) if refusal.error() == Some(&Fault::NotAllowed))
                );
            }
        }
    }
}

// Guarantees: K3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_reaches_only_a_proven_server_and_is_not_repeated_after_a_lost_reply() {
    use crate::{CollectionConfig, Error, replicated::Typed};
    let nodes = nodes(2).await;
    let config = Map::<u8, u8>::blueprint("map".into(), CollectionConfig::default()).group_config();
    let valid = wire::proof(&config, &nodes[0].local().id(), &nodes[1].local().id());
    let seen = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&seen);
    let _server = nodes[0]
        .functions()
        .handler()
        .with_function_id(CALL)
        .serve(move |Message(call): Message<Call<Request>>, _| {
            let mut log = log.lock();
            log.push(call.body.is_write());
            // First the client's own proof comes back, then none.
            let proof = [call.proof, Digest::zero()]
                .get(log.len() - 1)
                .copied()
                .unwrap_or(valid);
            async move {
                assert!(!call.body.is_write(), "the reply is lost");
                Ok::<_, Refused<Fault>>(Message(Reply {
                    history: None,
                    has_new_meaning: false,
                    session_version: None,
                    position: None,
                    proof,
                    leader: None,
                    successor: None,
                    types: None,
                    answers: vec![Ok(Answer::default())],
                }))
            }
        })
        .unwrap();
    nodes[0]
        .discovery()
        .update_local(|entry| entry.add_groups(*config.group_id()));
    let map = Map::<u8, u8>::client(&nodes[1], "map");
    assert!(matches!(map.add(1, 1).await, Err(Error::Unknown(()))));
    map.online().await.unwrap();
    let seen = seen.lock();
    assert_eq!(seen[..3], [false; 3]);
    assert_eq!(seen.iter().filter(|is_write| **is_write).count(), 1);
}

#[test]
fn a_batch_past_the_limit_is_not_decoded() {
    for count in [wire::MAX_BATCH, wire::MAX_BATCH + 1] {
        let bytes = postcard::to_stdvec(&Request::Read(vec![Read::Len; count])).unwrap();
        assert_eq!(
            <Request as mosaik_peers::primitives::Datum>::decode(&bytes).is_ok(),
            count == wire::MAX_BATCH
        );
    }
}
