//! Changing the validators.

use {
    crate::support::{Notes, Validators, node, note, reports},
    mosaik::{Network, SecretKey},
    mosaik_bft::{Charter, Client, InvalidValidators, Problem, Seal, VoteError},
    std::fs,
    testkit::{
        TempDir,
        future::{until, within},
    },
};

fn ids<'n>(nodes: impl IntoIterator<Item = &'n Network>) -> Vec<mosaik::PeerId> {
    let mut ids: Vec<_> = nodes.into_iter().map(|it| it.local().id()).collect();
    ids.sort_by_key(|id| *id.as_bytes());
    ids
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_founders_can_be_replaced_and_the_key_and_the_state_stay() {
    let (mut founders, directory) = (Validators::start("notes", None).await, TempDir::new("bft"));
    let guest = founders.guest().await;
    let (client, observer) = (founders.client(&guest).await, founders.join(&guest).await);
    let before = client.execute(note("before")).await.unwrap();
    let (mut nodes, mut groups) = (Vec::new(), Vec::new());
    for index in 0..5 {
        let data_dir = directory.file(index.to_string());
        nodes.push(node(*guest.network_id(), Some(&data_dir), Some(&guest)).await);
    }
    let next = ids(&nodes);
    assert_eq!(
        observer.vote_for_validators(next.clone()).await,
        Err(VoteError::NotValidator)
    );
    assert_eq!(
        founders.groups[0]
            .vote_for_validators(next[..3].to_vec())
            .await,
        Err(VoteError::Invalid(InvalidValidators::Count(3)))
    );
    // The last vote is one too many.
    for (count, group) in founders.groups.iter().enumerate() {
        assert_eq!(group.status().epoch, 0);
        until("the earlier votes", || {
            group.status().votes.len() == count % 3
        })
        .await;
        within("a vote", group.vote_for_validators(next.clone()))
            .await
            .unwrap();
    }
    // The founders go on until the new validators run.
    reports(&observer, "the change", |it| {
        *it == Problem::Changing(next.clone())
    })
    .await;
    client.execute(note("meanwhile")).await.unwrap();
    for node in &nodes {
        groups.push(founders.join(node).await);
    }
    for group in groups.iter().chain(&founders.groups).chain([&observer]) {
        let is_over = || group.status().epoch == 1 && group.status().problems.is_empty();
        until("the change", is_over).await;
    }
    assert!(groups.iter().all(|it| it.status().is_validator));
    until("the client knows", || client.charter().validators() == next).await;
    for (group, node) in founders.groups.drain(..).zip(&founders.nodes) {
        assert!(!group.status().is_validator);
        group.close().await;
        let mut folders = node.data_dir().unwrap().join("bft").read_dir().unwrap();
        let secrets = folders.next().unwrap().unwrap().path().join("secrets");
        assert_eq!(fs::read(secrets).unwrap(), [0], "an empty map");
    }

    let after = client.execute_sealed(note("after"), Seal::UntilOrdered);
    let after = after.await.unwrap();
    assert_eq!(after.result().unwrap().as_ref().unwrap().validators, 5);
    within("observing", observer.reached(after.height()))
        .await
        .unwrap();
    // A new node needs the current charter, whose id is the same.
    let charter: Charter = groups[0].charter().to_string().parse().unwrap();
    assert_eq!(
        (charter.id(), &charter),
        (founders.charter.id(), &client.charter())
    );
    let stranger = node(*guest.network_id(), None, Some(&nodes[0])).await;
    let newcomer = Client::<Notes>::connect(&stranger, &charter).await.unwrap();
    assert_eq!(newcomer.query(0).await.unwrap().result(), before.result());
    let late = mosaik_bft::join(&stranger, &charter, Notes::default())
        .await
        .unwrap();
    within("observing", late.reached(after.height()))
        .await
        .unwrap();
    // A validator knows the change from its data, also with the old charter.
    for group in groups.drain(..) {
        group.close().await;
    }
    for node in &nodes[1..] {
        groups.push(founders.join(node).await);
    }
    client.execute(note("restarted")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_renews_a_lost_share_and_replaces_a_change_that_cannot_end() {
    let mut validators = Validators::start("notes", None).await;
    let client = validators.client(&validators.nodes[1]).await;
    validators.groups.remove(0).close().await;
    fs::remove_dir_all(validators.nodes[0].data_dir().unwrap().join("bft")).unwrap();
    let wiped = validators.join(&validators.nodes[0]).await;
    reports(&wiped, "the lost share", |it| *it == Problem::NoShare).await;

    let guest = validators.guest().await;
    let in_memory = validators.join(&guest).await;
    let mut unable = ids(validators.nodes[..2].iter().chain([&guest]));
    unable.push(SecretKey::from_bytes(&[1; 32]).public());
    for group in &validators.groups {
        within("a vote", group.vote_for_validators(unable.clone()))
            .await
            .unwrap();
    }
    reports(&in_memory, "the missing directory", |it| {
        *it == Problem::NoDataDir
    })
    .await;
    for group in &validators.groups {
        reports(group, "the change", |it| matches!(it, Problem::Changing(_))).await;
    }
    for group in &validators.groups {
        let vote = group.vote_for_validators(ids(&validators.nodes));
        within("a vote", vote).await.unwrap();
    }
    for group in validators.groups.iter().chain([&wiped, &in_memory]) {
        let is_renewed = || group.status().epoch == 1 && group.status().problems.is_empty();
        until("the renewal", is_renewed).await;
    }
    validators.groups.pop().unwrap().close().await;
    let receipt = client.execute_sealed(note("with its share"), Seal::UntilOrdered);
    receipt.await.unwrap();
}

#[test]
fn a_failed_vote_tells_whether_it_has_counted() {
    use mosaik_bft::VoteError::{Halted, NotValidator, Overtaken};
    assert_eq!(NotValidator.has_run(), Some(false));
    assert_eq!(Overtaken.has_run(), None);
    assert_eq!(Halted(mosaik_bft::Halt::KeyChanged).has_run(), None);
}
