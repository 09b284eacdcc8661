//! Readers of outputs, with and without servers.

use {
    super::{
        NAME,
        bank::{Bank, Command, Receipt},
        clients::Notes,
    },
    crate::support::{begins, ends, isolated, network_id, node, start_node, succeeds, until},
    futures::future::try_join_all,
    mosaik::{
        Network,
        dynamic::Value,
        keepers::{Role, Server},
        machines::{Error, Member, Outputs, Position},
        topics::{self, Topic},
    },
    serde_json::json,
    std::{path::Path, sync::Arc},
    testkit::{TempDir, seconds},
    tokio_util::task::AbortOnDropHandle,
};

const LARGE: usize = 1_000_000;

async fn shout(bank: &Member<Bank>, count: usize, length: usize) {
    let bank = bank.with_timeout(seconds(60));
    let sent = (0..count).map(|_| bank.execute(Command::Shout(length)).send());
    try_join_all(sent).await.unwrap();
}

/// Returns the number of the next receipt.
async fn next(reader: &mut Outputs<Receipt>) -> Result<u64, Error> {
    let next = crate::support::within("an output", reader.next()).await;
    next.map(|receipt| receipt.number)
}

fn from(node: &Network, position: Position) -> Outputs<Receipt> {
    let text = format!(" {position}\r\n");
    assert!(format!("\u{feff}{text}").parse::<Position>().is_err());
    Outputs::new(node, NAME).from(text.parse().unwrap())
}

// Guarantees: M4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_servers_a_reader_resumes_and_notices_dropped_outputs_and_another_history() {
    let node = node(network_id()).await;
    let bank = Member::<Bank>::new(&node, NAME).unwrap();
    shout(&bank, 3, 1).await;
    let mut reader = Outputs::new(&node, NAME);
    assert_eq!(next(&mut reader).await, Ok(1));
    let position = reader.position();
    assert_eq!(next(&mut from(&node, position)).await, Ok(2));

    let other = crate::support::node(network_id()).await;
    let again = Member::<Bank>::new(&other, NAME).unwrap();
    shout(&again, 2, 1).await;
    let mut reader = from(&other, position);
    assert_eq!(
        [next(&mut reader).await, next(&mut reader).await],
        [Err(Error::Gap), Ok(1)]
    );

    shout(&bank, 17, LARGE).await;
    let mut reader = from(&node, position);
    assert_eq!(
        [next(&mut reader).await, next(&mut reader).await],
        [Err(Error::Gap), Ok(5)]
    );
}

async fn keeper(id: mosaik::Digest, directory: &Path) -> Arc<Network> {
    let builder = isolated(id).with_role(Role::Keeper { of: 1 });
    Arc::new(start_node(builder.with_data_dir(directory)).await)
}

fn serve(node: &Arc<Network>) -> AbortOnDropHandle<()> {
    let node = Arc::clone(node);
    let serving = async move { panic!("{:?}", Server::new().run(&node).await) };
    AbortOnDropHandle::new(tokio::spawn(serving))
}

fn unstored(node: &Network) -> Option<u64> {
    let mut groups = node.inspect().groups.into_iter();
    groups.find_map(|group| Some(group.machine?.unstored_outputs))
}

// Guarantees: M4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outputs_wait_for_the_topic_and_hold_commands_back() {
    let directory = TempDir::new("outputs");
    let node = keeper(network_id(), directory.path()).await;
    let bank = Member::<Bank>::new(&node, NAME).unwrap();
    shout(&bank, 17, LARGE).await;
    assert_eq!(
        bank.execute(Command::Shout(1)).await,
        Err(Error::OutboxFull)
    );
    begins(&node, "unstored outputs").await;

    let _server = serve(&node);
    let mut reader = Outputs::new(&node, NAME);
    assert_eq!(next(&mut reader).await, Ok(1));
    let position = reader.position();
    until("the outbox is empty", || unstored(&node) == Some(0)).await;
    ends(&node, "unstored outputs").await;
    shout(&bank, 1, 1).await;
    let mut reader = from(&node, position);
    for number in 2..=18 {
        assert_eq!(next(&mut reader).await, Ok(number));
    }

    let topic = Topic::<Receipt>::new(&node, "bank.outputs");
    assert_eq!(succeeds("the status", topic.status()).await.next, 18);
    let small = topics::Config::default().with_max_bytes(2 << 20);
    succeeds("retention", topic.configure(small)).await;
    let mut late = from(&node, position);
    assert_eq!(next(&mut late).await, Err(Error::Gap));
    let first = next(&mut late).await.unwrap();
    assert_eq!((first > 2, next(&mut late).await), (true, Ok(first + 1)));

    // A topic that is created again starts at offset 0, so the reader's offset is from another history.
    let position = reader.position();
    succeeds(
        "a drop",
        mosaik::keepers::Cluster::new(&node).drop("bank.outputs"),
    )
    .await;
    shout(&bank, 1, 1).await;
    let mut reader = from(&node, position);
    assert_eq!(next(&mut reader).await, Err(Error::Gap));
    shout(&bank, 1, 1).await;
    assert_eq!(next(&mut reader).await, Ok(19));
    assert_eq!(next(&mut reader).await, Ok(20));
}

// Guarantees: M4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_output_is_no_gap_with_or_without_servers() {
    let directory = TempDir::new("outputs");
    let server = keeper(network_id(), directory.path()).await;
    let _serving = serve(&server);
    for node in [&*server, &node(network_id()).await] {
        let notes = Member::<Notes>::new(node, NAME).unwrap();
        succeeds("online", notes.online()).await;
        for note in [json!(1), json!("two"), json!(3)] {
            notes.execute(note).await.unwrap();
        }
        let mut numbers = Outputs::<u64>::new(node, NAME);
        assert_eq!(succeeds("an output", numbers.next()).await, 1);
        assert!(matches!(numbers.next().await, Err(Error::Unreadable(_))));
        assert_eq!(numbers.next().await, Ok(3));
        let first = Outputs::<Value>::new(node, NAME).next().await;
        assert_eq!(first.unwrap().to_json(), "1");
    }
}
