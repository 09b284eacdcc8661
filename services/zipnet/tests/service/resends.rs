//! Safe resends, with real networks and processes.
//!
//! A server that stalls for 2 s counts as crashed, which can lose a message. So the tests that count losses are `timed_`.

use {
    crate::{
        cluster::{Cluster, FAST, Note, Notes, config, key, public, take, within},
        tool::Tool,
    },
    futures::{StreamExt, future::join_all},
    std::collections::BTreeSet,
    testkit::seconds,
    zipnet::{Config, Outcome, Role, Server},
};

// Guarantees: Z1
#[tokio::test(flavor = "multi_thread")]
async fn timed_clean_restarts_and_a_move_from_unsafe_resends_lose_no_message() {
    const KEYS: [u8; 3] = [1, 2, 3];
    let cluster = Cluster::new(4).await;
    let old = config(&[4]).with_operator(public(&[9])[0]);
    let new = config(&KEYS)
        .with_operator(public(&[9])[0])
        .with_epoch(1)
        .with_safe_resends();
    let (_old, (mut servers, _aggregator)) =
        tokio::join!(cluster.serve(&old, &[4]), cluster.serve(&new, &KEYS));
    let node = &cluster.nodes[3];
    let mut reader = Notes::read(node, &old).await.unwrap().with_meta();
    let mut clients = Vec::new();
    for (node, number) in cluster.nodes.iter().zip(0..) {
        let mut client = zipnet::bind::<Note>(node, &old).await.unwrap();
        for note in 0..1000 {
            client
                .submitter
                .send(Note(number * 1000 + note))
                .await
                .unwrap();
        }
        clients.push(client);
    }
    let mut read = take(&mut reader, 2).await;
    Notes::succeed(node, &old, &new, &key(9)).await.unwrap();

    // Each server, so also the leader, and then all at once.
    let mut places = (0..3).cycle();
    for count in [1, 1, 1, 3] {
        let latest = servers.iter().map(Server::published_round).max().unwrap();
        while read
            .last()
            .is_none_or(|(epoch, round, _)| *epoch == 0 || *round <= latest)
        {
            read.extend(take(&mut reader, 1).await);
        }
        join_all(servers.drain(..count).map(Server::close)).await;
        for _ in 0..count {
            let at = places.next().unwrap();
            let server = Notes::serve(&cluster.nodes[at], &new, cluster.settings(KEYS[at]));
            servers.push(server.await.unwrap());
        }
    }
    // A message that was on its way during the last restart is among these.
    let settled = read.len() / 2 + 10;
    for client in &mut clients {
        let receipts = client.receipts.by_ref().take(settled).collect::<Vec<_>>();
        let receipts = within("the receipts", receipts).await;
        assert!(
            receipts.iter().all(|it| it.outcome == Outcome::Landed),
            "{receipts:?}"
        );
    }
    read.extend(take(&mut reader, 4 * settled - read.len()).await);
    assert_eq!(
        read.iter().map(|it| it.2).collect::<BTreeSet<_>>().len(),
        read.len()
    );
}

/// Returns the kinds of problems that the nodes of the tool's network report.
fn problems(tool: &Tool) -> BTreeSet<String> {
    let file = tool.read("zipnet.toml");
    let name = file
        .split("[network]\nname = \"")
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap();
    let nodes = mosaik::inspect::local_nodes();
    let nodes = nodes
        .iter()
        .filter(|node| node.is_in(&name.into()) == Some(true));
    let reports = tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(join_all(nodes.map(mosaik::inspect::LocalNode::report)));
    // The killed node does not answer.
    let problems = reports
        .into_iter()
        .flatten()
        .flat_map(|report| report.problems);
    problems.map(|it| it.kind).collect()
}

// Guarantees: Z1
#[test]
fn timed_after_a_crash_each_message_is_read_once_or_reported_as_lost() {
    const MESSAGES: usize = 12;
    let tool = Tool::init("");
    let server = |number| tool.start(&format!("server --key server-{number}.key"));
    let mut servers = [1, 2, 3].map(server);
    let _aggregator = tool.start("aggregator --key aggregator.key");
    let clients = ["a", "b", "c"].map(|name| {
        let messages: Vec<_> = (1..=MESSAGES)
            .map(|number| format!("{name}{number}"))
            .collect();
        (
            name,
            tool.start(&format!("submit --stay {}", messages.join(" "))),
        )
    });
    let reader = tool.start("read --from 0");
    assert!(
        reader
            .wait_written(|lines| lines.first().cloned())
            .is_some()
    );
    servers[1].kill();
    testkit::until("the pause to be reported", || {
        problems(&tool).contains("paused rounds")
    });
    servers[1] = server(2);

    let mut landed = BTreeSet::from(["end".to_owned()]);
    for (name, client) in &clients {
        let all = |lines: &[String]| (lines.len() == MESSAGES).then(|| lines.to_vec());
        let lines = client.written_within(seconds(120), all).unwrap();
        let lost = lines
            .iter()
            .filter(|line| line.contains(" was lost, "))
            .count();
        let numbers = lines
            .iter()
            .filter_map(|line| line.strip_prefix("message ")?.split_once(" landed in "));
        let before = landed.len();
        landed.extend(numbers.map(|(number, _)| format!("{name}{number}")));
        assert!(
            lost <= 1 && landed.len() - before + lost == MESSAGES,
            "{lines:#?}"
        );
    }
    tool.run("submit end");
    let read = reader.wait_written(|lines| (lines.last()? == "end").then(|| lines.to_vec()));
    let mut read = read.unwrap();
    read.sort();
    assert_eq!(read, Vec::from_iter(landed));
    testkit::until("the problem to go", || {
        !problems(&tool).contains("paused rounds")
    });
}

// Guarantees: Z1
#[tokio::test(flavor = "multi_thread")]
async fn without_safe_resends_a_destroyed_message_is_not_sent_again() {
    let cluster = Cluster::new(2).await;
    let config = Config::new("once")
        .with_window(FAST)
        .with_max_attempts(u32::MAX)
        .with_keys(Role::Server, public(&[1]));
    let _running = cluster.serve(&config, &[1]).await;
    let mut outcomes = futures::stream::SelectAll::new();
    for node in &cluster.nodes {
        let mut client = zipnet::bind::<Note>(node, &config).await.unwrap();
        for note in 0..1000 {
            client.submitter.send(Note(note)).await.unwrap();
        }
        outcomes.push(client.receipts.map(|receipt| receipt.outcome).boxed());
    }
    // When the third client leaves, the next round has too few, which destroys the others' messages.
    within("a message that fails", async {
        loop {
            let third = cluster.join().await;
            let _cover = Notes::receipts(&third, &config).await.unwrap();
            for _ in 0..4 {
                if outcomes.next().await.unwrap() == Outcome::Dropped {
                    return;
                }
            }
            third.close().await;
        }
    })
    .await;
}
