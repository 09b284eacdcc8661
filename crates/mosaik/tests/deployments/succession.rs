//! Successor records: signing, finding and following them.

use {
    super::{Config, Desk, FRONT, bound, refusal, sees},
    crate::support::{network_id, node, succeeds, two_nodes, until, within},
    mosaik::{
        Bytes, Digest, SecretKey,
        deployments::{
            BindError, BindOptions, Deployment, Instance, Status, Successor, SuccessorError,
            advertised,
        },
        tickets::Ticket,
    },
};

fn key() -> SecretKey {
    SecretKey::from_bytes(&[1; 32])
}

fn version(name: &'static str, epoch: u32) -> Config {
    let instance = Instance::new(name).with_operator(*key().public().as_bytes());
    Config {
        instance: instance.with_epoch(epoch),
        ..FRONT
    }
}

fn at(epoch: u32) -> Config {
    version("front", epoch)
}

fn sign(from: &Config, to: &Config) -> Result<Successor, SuccessorError> {
    let (from, to) = (Desk::fingerprint(from), Desk::fingerprint(to));
    Successor::sign(&key(), &from, &to, Digest::from("end"), "next".into())
}

fn after(epoch: u32) -> Successor {
    sign(&at(epoch), &at(epoch + 1)).unwrap()
}

#[test]
fn only_the_next_epoch_of_the_same_instance_can_be_signed() {
    use SuccessorError::{Cyclic, EpochSkipped, Foreign, NoOperator, PayloadTooLarge, WrongKey};
    for (from, to, error) in [
        (FRONT, at(1), NoOperator),
        (at(0), version("back", 1), Foreign),
        (at(1), at(1), Cyclic),
        (at(1), at(0), Cyclic),
        (at(u32::MAX), at(0), Cyclic),
        (at(0), at(2), EpochSkipped),
    ] {
        assert_eq!(sign(&from, &to), Err(error));
    }
    let (from, to) = (Desk::fingerprint(&at(0)), Desk::fingerprint(&at(1)));
    let with = |key: &SecretKey, bytes| {
        Successor::sign(key, &from, &to, Digest::zero(), Bytes::from(vec![0; bytes]))
    };
    assert_eq!(with(&SecretKey::generate(), 0), Err(WrongKey));
    assert_eq!(with(&key(), 4_097), Err(PayloadTooLarge));
    let largest = with(&key(), 4_096).unwrap();
    assert_eq!(Successor::from_bytes(&largest.to_bytes()), Ok(largest));
}

#[test]
fn a_record_is_valid_only_unchanged_and_for_its_own_step() {
    use SuccessorError::{Foreign, NoOperator, OtherPredecessor, OtherTarget, Replayed};
    let record = after(1);
    for (config, expected) in [
        (at(1), Ok(())),
        (at(2), Err(Replayed)),
        (at(3), Err(Replayed)),
        (at(0), Err(OtherPredecessor)),
        (at(1).with_slots(1), Err(OtherPredecessor)),
        (version("back", 1), Err(Foreign)),
        (FRONT, Err(NoOperator)),
    ] {
        assert_eq!(record.verify(&Desk::fingerprint(&config)), expected);
    }
    assert_eq!(record.leads_to(&Desk::fingerprint(&at(2))), Ok(()));
    let other = Desk::fingerprint(&at(2).with_slots(1));
    assert_eq!(record.leads_to(&other), Err(OtherTarget));

    let (bytes, any) = (record.to_bytes(), Desk::fingerprint(&at(9)));
    assert_eq!(record.verify_signature(&any), Ok(()));
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1;
        let outcome = Successor::from_bytes(&changed).and_then(|it| it.verify_signature(&any));
        assert!(outcome.is_err(), "byte {at} is not signed");
    }
    let json = serde_json::to_string(&record).unwrap();
    assert_eq!(serde_json::from_str::<Successor>(&json).unwrap(), record);
}

#[tokio::test]
async fn a_user_follows_successors_through_the_whole_history() {
    let (client, operator) = two_nodes().await;
    let first = Desk::serve(&operator, &at(0)).unwrap();
    let handles = bound(&client, &at(0)).await;
    let binding = handles.binding();
    assert_eq!(binding.successor(), None);

    // Epoch 2 is left without a server, and only the newest server has the records.
    let [_second, newest] = [1, 3].map(|epoch| Desk::serve(&operator, &at(epoch)).unwrap());
    for epoch in 0..3 {
        newest.advertise_successor(after(epoch)).unwrap();
    }
    assert_eq!(within("the record", binding.superseded()).await, after(0));
    assert_eq!(
        within("the record", first.binding().superseded()).await,
        after(0)
    );
    sees(&client, &operator).await;
    let listed = advertised(&client.discovery().catalog());
    let statuses: Vec<_> = listed.iter().map(|it| (it.epoch, it.status())).collect();
    use Status::{Active, Retired, Superseded};
    assert_eq!(
        statuses,
        [(0, Superseded), (1, Superseded), (2, Retired), (3, Active)]
    );

    let error = refusal::<Desk>(&client, &at(0)).await;
    assert!(matches!(error, BindError::Superseded { successor, .. } if successor == after(0)));
    let options = BindOptions::default().allow_superseded(true);
    succeeds("an old version", Desk::bind_with(&client, &at(0), options)).await;

    let wrong = binding.follow(&after(0), &at(1).with_slots(1)).await;
    assert_eq!(wrong.unwrap_err(), SuccessorError::OtherTarget.into());
    let next = succeeds("following", binding.follow(&after(0), &at(1))).await;
    let binding = next.binding();
    assert_eq!(
        (binding.successor(), binding.mismatches()),
        (Some(after(1)), vec![])
    );
    let replayed = binding.follow(&after(0), &at(1)).await;
    assert_eq!(replayed.unwrap_err(), SuccessorError::Replayed.into());
    let retired = within("following", binding.follow(&after(1), &at(2))).await;
    let error = retired.unwrap_err();
    assert!(matches!(error, BindError::Superseded { successor, .. } if successor == after(2)));
    let forged = binding.follow_now(&after(1), &at(3));
    assert_eq!(forged.unwrap_err(), SuccessorError::OtherTarget.into());
    let retired = binding.follow_now(&after(1), &at(2)).unwrap();
    let latest = retired.binding().follow(&after(2), &at(3));
    let latest = succeeds("passing over it", latest).await;
    assert_eq!(latest.binding().fingerprint().epoch(), 3);
}

#[tokio::test]
async fn forged_records_are_ignored_and_do_not_hide_the_real_one() {
    let (client, stranger) = two_nodes().await;
    let server = Desk::serve(&client, &at(0)).unwrap();
    let tag = Desk::fingerprint(&at(0)).instance_id();
    stranger.discovery().add_tags(tag);
    let real = after(0).to_bytes();
    for number in 0..1_000u16 {
        let mut forged = real.to_vec();
        // Changes the id of the new deployment.
        forged[66..68].copy_from_slice(&number.to_le_bytes());
        forged[68] ^= 1;
        if number == 0 {
            let outcome = server.advertise_successor(Successor::from_bytes(&forged).unwrap());
            assert_eq!(outcome, Err(SuccessorError::Forged));
        }
        let ticket = Ticket::new(tag.derive("successor"), forged.into());
        stranger.discovery().add_ticket(ticket);
    }
    sees(&client, &stranger).await;
    let handles = bound(&client, &at(0)).await;
    assert_eq!(handles.binding().successor(), None);
    server.advertise_successor(after(0)).unwrap();
    assert_eq!(
        within("the record", handles.binding().superseded()).await,
        after(0)
    );
    assert_eq!(handles.binding().conflict(), None);
}

// Guarantees: P1
#[tokio::test]
async fn two_successors_of_one_deployment_stop_its_users() {
    let (client, stranger) = two_nodes().await;
    let rival = sign(&at(0), &at(1).with_slots(1)).unwrap();
    let server = Desk::serve(&client, &at(0)).unwrap();
    let _next = Desk::serve(&client, &at(1)).unwrap();
    let handles = bound(&client, &at(0)).await;
    server.advertise_successor(after(0)).unwrap();
    server.advertise_successor(after(0)).unwrap();
    let second = server.advertise_successor(rival.clone());
    assert_eq!(second, Err(SuccessorError::Conflict));
    let followed = succeeds("following", handles.binding().follow(&after(0), &at(1))).await;

    let tag = Desk::fingerprint(&at(0)).instance_id();
    stranger.discovery().add_tags(tag);
    let ticket = Ticket::new(tag.derive("successor"), rival.to_bytes());
    stranger.discovery().add_ticket(ticket);
    let is_reported = || followed.binding().conflict() == Some([after(0), rival.clone()]);
    until("a user that has already followed is told", is_reported).await;
    let following = handles.binding().follow(&after(0), &at(1)).await;
    for error in [
        following.unwrap_err(),
        refusal::<Desk>(&client, &at(0)).await,
    ] {
        assert!(
            matches!(error, BindError::ConflictingSuccessors { .. }),
            "{error}"
        );
    }
    let listed = advertised(&client.discovery().catalog());
    assert_eq!(listed[0].status(), Status::Conflict);
}

#[tokio::test]
async fn a_server_advertises_the_latest_sixteen_records() {
    let network = node(network_id()).await;
    let server = Desk::serve(&network, &at(20)).unwrap();
    for epoch in (10..20).chain(0..10) {
        server.advertise_successor(after(epoch)).unwrap();
    }
    let listed = advertised(&network.discovery().catalog());
    assert!(listed.iter().map(|it| it.epoch).eq(4..=20));
}
