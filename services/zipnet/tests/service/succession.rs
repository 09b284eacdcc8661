//! Replacing a deployment while it is in use.

use {
    crate::cluster::{Cluster, Note, Notes, config, key, public, take, within},
    futures::{StreamExt, future::join_all},
    mosaik::deployments::{BindError, SuccessorError},
    std::collections::BTreeSet,
    zipnet::{Entry, Error, Outcome, Role, Server},
};

const OPERATOR: u8 = 9;

// Guarantees: Z1
#[tokio::test(flavor = "multi_thread")]
async fn readers_get_one_history_and_writers_lose_nothing_across_two_successions() {
    let cluster = Cluster::new(4).await;
    let version = |epoch, servers: &[u8]| {
        config(servers)
            .with_operator(public(&[OPERATOR])[0])
            .with_epoch(epoch)
    };
    // The second step adds a validator, which a successor record cannot carry.
    let validator = Role::Reader.validator(&public(&[8])).unwrap();
    let third = version(2, &[5]).require_ticket(Role::Reader, validator);
    let (first, second) = (version(0, &[1, 2, 3]), version(1, &[4]));
    let known = first.clone().with_successor(third.clone());
    let node = &cluster.nodes[3];
    let ticket = Role::Reader.ticket(
        &key(8),
        &node.local().id(),
        mosaik::tickets::Expiration::Never,
    );
    node.discovery().add_ticket(ticket);

    let ((mut old, _a), _b, _c) = tokio::join!(
        cluster.serve(&first, &[1, 2, 3]),
        cluster.serve(&second, &[4]),
        cluster.serve(&third, &[5]),
    );
    let mut live = Notes::read(node, &known).await.unwrap().with_meta();
    let mut slow = Notes::read(node, &known).await.unwrap().with_meta();
    let mut receipts = Vec::new();
    let mut submitters = Vec::new();
    for node in &cluster.nodes[..3] {
        submitters.push(Notes::submit(node, &known).await.unwrap());
        receipts.push(Notes::receipts(node, &known).await.unwrap());
    }
    let mut sent = BTreeSet::new();
    let mut send = async || {
        for at in (0..3).cycle().take(18) {
            let note = Note(sent.len() as u64);
            submitters[at].send(note).await.unwrap();
            sent.insert(note);
        }
    };

    let forged = Notes::succeed(node, &first, &second, &key(1)).await;
    assert!(matches!(
        forged,
        Err(Error::Successor(SuccessorError::WrongKey))
    ));
    let cyclic = Notes::succeed(node, &second, &first, &key(OPERATOR)).await;
    assert!(matches!(
        cyclic,
        Err(Error::Successor(SuccessorError::Cyclic))
    ));

    send().await;
    let mut read = take(&mut live, 2).await;
    // A server that is lost for good must not prevent its replacement.
    old.pop().unwrap().close().await;
    let record = Notes::succeed(node, &first, &second, &key(OPERATOR))
        .await
        .unwrap();
    assert_eq!(
        Notes::succeed(node, &first, &second, &key(OPERATOR))
            .await
            .unwrap(),
        record
    );
    send().await;
    read.extend(take(&mut live, 20).await);
    Notes::succeed(node, &second, &third, &key(OPERATOR))
        .await
        .unwrap();
    send().await;
    read.extend(take(&mut live, 32).await);

    assert_eq!(
        read.iter().map(|(.., note)| *note).collect::<BTreeSet<_>>(),
        sent
    );
    assert_eq!(
        read.iter()
            .map(|(epoch, ..)| *epoch)
            .collect::<BTreeSet<_>>(),
        [0, 1, 2].into()
    );
    for receipts in receipts {
        let landed = receipts
            .take(18)
            .all(async |receipt| receipt.outcome == Outcome::Landed);
        assert!(within("the receipts", landed).await);
    }
    assert_eq!(take(&mut slow, 54).await, read);
    let mut late = Notes::read_from(node, &known, 0).await.unwrap().with_meta();
    assert_eq!(take(&mut late, 54).await, read);

    let rival = version(1, &[6]);
    let _rival = cluster.serve(&rival, &[6]).await;
    let split = Notes::succeed(node, &first, &rival, &key(OPERATOR)).await;
    assert!(matches!(split, Err(Error::Succession(_))), "{split:?}");
    let staying = Notes::read(node, &first.clone().follow_successors(false)).await;
    assert!(matches!(
        staying,
        Err(Error::Bind(BindError::Superseded { .. }))
    ));
    assert!(matches!(
        Notes::read(node, &first).await,
        Err(Error::Succession(_))
    ));

    // Once the first version's servers are gone, its part of the history is reported as missing.
    let mut stranded = Notes::read_from(node, &known, 0).await.unwrap().with_meta();
    take(&mut stranded, 1).await;
    join_all(old.into_iter().map(Server::close)).await;
    let later = async {
        loop {
            match stranded.next().await.unwrap() {
                Entry::Message { epoch: 0, .. } | Entry::Gap { epoch: 0, .. } => {}
                Entry::Message { datum, .. } => break datum.unwrap(),
                other => panic!("{other:?}"),
            }
        }
    };
    let expected = read.iter().find(|(epoch, ..)| *epoch == 1).unwrap().2;
    assert_eq!(within("the second version", later).await, expected);
}
