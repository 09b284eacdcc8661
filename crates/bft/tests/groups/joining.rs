//! A validator's data directory: changed charters, lost data and full disks.

use {
    crate::support::{Notes, SIGNATURE, Validators, node, note, reports},
    mosaik::{Digest, SecretKey},
    mosaik_bft::{Charter, ExecuteError, Halt, InvalidValidators, JoinError, Problem, join},
    std::{env, fs},
    testkit::{future::within, small_disk},
};

#[test]
fn a_charter_has_4_to_16_different_validators_in_any_order() {
    let id = |byte: u8| SecretKey::from_bytes(&[byte; 32]).public();
    let charter = |bytes: &[u8]| Charter::new("a", bytes.iter().copied().map(id), SIGNATURE);
    assert_eq!(charter(&[1, 2, 3, 4]), charter(&[4, 2, 3, 1]));
    assert_eq!(charter(&[1, 2, 3]), Err(InvalidValidators::Count(3)));
    assert_eq!(
        charter(&(0..17).collect::<Vec<_>>()),
        Err(InvalidValidators::Count(17))
    );
    assert_eq!(
        charter(&[1, 2, 3, 1]),
        Err(InvalidValidators::Duplicate(id(1)))
    );

    let (charter, directory) = (
        charter(&[1, 2, 3, 4]).unwrap(),
        testkit::TempDir::new("charter"),
    );
    let (path, text) = (directory.file("charter.json"), charter.to_string());
    let saved = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
    let utf_16: Vec<_> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [saved.as_bytes(), &utf_16] {
        fs::write(&path, bytes).unwrap();
        assert_eq!(Charter::read(&path).as_ref(), Ok(&charter));
    }
    for (from, to, cause) in [
        ("founders", "validators", "unknown field `validators`"),
        (&id(2).to_string(), &id(1).to_string(), "listed twice"),
        ("ure\": \"", "ure\": \"0", "64 hexadecimal digits"),
    ] {
        let why = text.replace(from, to).parse::<Charter>().unwrap_err();
        assert!(why.to_string().contains(cause), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_that_would_start_empty_or_run_twice_is_refused() {
    let mut validators = Validators::start("notes", None).await;
    let (own, charter) = (&validators.nodes[3], &validators.charter);
    let refusal =
        async |node, charter: &Charter| join(node, charter, Notes::default()).await.unwrap_err();
    assert!(matches!(
        refusal(own, charter).await,
        JoinError::AlreadyJoined
    ));
    validators.groups.pop().unwrap().close().await;

    let guest = node(Digest::random(), None, None).await;
    let with_guest = |skipped: usize| {
        let others = validators.nodes.iter().cycle().skip(skipped + 1).take(3);
        Charter::new(
            "notes",
            others.chain([&guest]).map(|it| it.local().id()),
            SIGNATURE,
        )
        .unwrap()
    };
    // In the second charter, the node would be an observer.
    for changed in [with_guest(0), with_guest(3)] {
        assert!(matches!(
            refusal(own, &changed).await,
            JoinError::OtherCharter { .. }
        ));
    }
    assert!(matches!(
        refusal(&guest, &with_guest(0)).await,
        JoinError::NoDataDir
    ));
    let other_machine = Charter::new("notes", charter.validators().to_vec(), "other".into());
    assert!(matches!(
        refusal(own, &other_machine.unwrap()).await,
        JoinError::Signature
    ));
    within("rejoining", validators.join(own).await.reached(0))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_validator_that_has_lost_its_data_catches_up_and_says_that_it_has_no_share() {
    let mut validators = Validators::start("notes", None).await;
    let client = validators.client(&validators.nodes[0]).await;
    let receipt = client.execute(note("before")).await.unwrap();
    // A copy would have the share, and could contradict the validator's later votes.
    let (data_dir, backups) = (
        validators.nodes[0].data_dir().unwrap(),
        testkit::TempDir::new("backup"),
    );
    let copy = backups.file("copy");
    mosaik::network::control::back_up(data_dir, &copy, || true)
        .await
        .unwrap();
    assert!(data_dir.join("bft").exists() && copy.exists() && !copy.join("bft").exists());
    // The first validator was not late for the key generation, so the logs do not reveal its share.
    validators.groups.remove(0).close().await;
    let own = &validators.nodes[0];
    fs::remove_dir_all(own.data_dir().unwrap().join("bft")).unwrap();
    let wiped = validators.join(own).await;
    within("catching up", wiped.reached(receipt.height()))
        .await
        .unwrap();
    assert_eq!(wiped.query(0).ok().as_ref(), receipt.result());
    reports(&wiped, "the lost share", |it| *it == Problem::NoShare).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_is_founded_anew_does_not_pass_for_the_old_one() {
    let mut validators = Validators::start("notes", None).await;
    let guest = validators.guest().await;
    let (client, observer) = (
        validators.client(&guest).await,
        validators.join(&guest).await,
    );
    within("observing", observer.reached(0)).await.unwrap();
    for group in validators.groups.drain(..) {
        group.close().await;
    }
    for node in &validators.nodes {
        fs::remove_dir_all(node.data_dir().unwrap().join("bft")).unwrap();
        validators.groups.push(validators.join(node).await);
    }
    let refusal = client.execute(note("for the old group")).await.unwrap_err();
    assert_eq!(refusal, ExecuteError::KeyChanged);
    assert_eq!(
        within("the halt", observer.halted()).await,
        Halt::KeyChanged
    );
    let new_client = validators.client(&guest).await;
    assert_eq!(new_client.query(0).await.unwrap().result(), Some(&None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_validator_with_a_full_disk_halts_alone_and_catches_up_when_there_is_room() {
    const INSIDE: &str = "MOSAIK_TEST_ROOMY_DIR";
    let Some(roomy) = env::var_os(INSIDE) else {
        let roomy = testkit::TempDir::new("roomy");
        let test =
            "joining::a_validator_with_a_full_disk_halts_alone_and_catches_up_when_there_is_room";
        return small_disk::run_test(test, 64, (INSIDE, roomy.path().to_str().unwrap()));
    };
    let [data, filler] = ["data", "filler"].map(|name| env::temp_dir().join(name));
    let mut validators = Validators::start("notes", Some((roomy.as_ref(), &data))).await;
    let client = validators.client(&validators.nodes[0]).await;
    let full = validators.groups.pop().unwrap();
    let filling = async {
        loop {
            // The validator frees some room whenever it prunes.
            small_disk::fill(&filler);
            client.execute(note("while full")).await.unwrap();
        }
    };
    let halt = tokio::select! {
        halt = within("the halt", full.halted()) => halt,
        never = filling => never,
    };
    assert!(matches!(halt, Halt::Storage(_) | Halt::Engine(_)), "{halt}");
    assert_eq!(full.query(0), Err(Problem::Halted(halt)));
    full.close().await;

    let receipt = client.execute(note("after the halt")).await.unwrap();
    fs::remove_file(filler).unwrap();
    let rejoined = validators.join(&validators.nodes[3]).await;
    within("catching up", rejoined.reached(receipt.height()))
        .await
        .unwrap();
    // Without the first validator, the group needs this one's votes and shares.
    validators.groups.remove(0).close().await;
    client.execute(note("with its share")).await.unwrap();
}
