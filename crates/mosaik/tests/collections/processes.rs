//! A map that is written in one process and read in others.

use {
    crate::support::within,
    mosaik::{Network, collections::Map, discovery, network::Preset},
    std::process::Stdio,
    testkit::{Process, piped, test_command},
};

/// Environment variable that passes the network id and the writer's address to a reader.
const READER: &str = "MOSAIK_TEST_READER";
const MARK: &str = "@ ";
const LAST: u64 = 200;

/// Entry point of a reader process. Reports on the complete map, then waits to be stopped.
#[test]
fn reader() {
    let Ok(given) = std::env::var(READER) else {
        return;
    };
    let (network, writer) = given.split_once(' ').expect("a network and an address");
    let writer: mosaik::iroh::EndpointAddr =
        serde_json::from_str(writer).expect("the address of a node");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let discovery = discovery::Config::builder().with_bootstrap(writer);
        let network = Network::builder(network)
            .with_preset(Preset::Isolated)
            .with_discovery(discovery)
            .build();
        let network = network.await.expect("a node starts");
        let squares = Map::<String, u64>::reader(&network, "squares");
        loop {
            let updated = squares.when().updated();
            if squares.contains_key(&LAST.to_string()) {
                break;
            }
            updated.await;
        }
        let sum: u64 = squares.values().sum();
        println!("{MARK}{} {sum}", squares.len());
        std::io::stdin()
            .read_line(&mut String::new())
            .expect("a line");
        network.close().await;
    });
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_visible_in_other_processes() {
    let id = crate::support::network_id();
    let network = crate::support::node(id).await;
    let squares = Map::<String, u64>::writer(&network, "squares");
    let address = serde_json::to_string(&network.local().addr()).expect("an address");
    let mut command = test_command(None, "collections::processes::reader");
    piped(&mut command)
        .env(READER, format!("{id} {address}"))
        .stdin(Stdio::piped());
    let mut readers = [Process::start(&mut command), Process::start(&mut command)];
    within("online", squares.when().online()).await;
    for number in 1..=LAST {
        let written = within(
            "a write",
            squares.insert(number.to_string(), number * number),
        )
        .await;
        assert!(written.expect("it is written").applied());
    }
    let sum: u64 = (1..=LAST).map(|number| number * number).sum();
    for reader in &mut readers {
        let marked = |line: &String| Some(line.split_once(MARK)?.1.to_owned());
        let wait = || reader.wait_written(|lines| lines.iter().find_map(marked));
        let line = tokio::task::block_in_place(wait);
        assert_eq!(line, Some(format!("{LAST} {sum}")), "{:#?}", reader.said());
        assert!(reader.write("enough\n"));
    }
}
