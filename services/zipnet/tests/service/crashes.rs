//! Real processes that are killed at random moments.

use {
    crate::tool::Tool,
    core::time::Duration,
    mosaik::network::control,
    std::collections::BTreeSet,
    testkit::{Process, seconds, until},
};

#[test]
fn the_demo_delivers_every_message() {
    let output = Tool::new().run("demo");
    assert!(
        output
            .last()
            .unwrap()
            .starts_with("All 48 messages arrived once")
    );
}

/// A client's process, and the messages that were written to it.
struct Client(Process, Vec<String>);

impl Client {
    fn landed(&self) -> Vec<String> {
        let lines = self.0.lines();
        let numbers = lines
            .iter()
            .filter(|line| line.contains(" landed in round "));
        let numbers = numbers.map(|line| line.split(' ').nth(1).unwrap().parse::<usize>().unwrap());
        numbers.map(|number| self.1[number - 1].clone()).collect()
    }
}

// Guarantees: Z1
#[test]
fn killing_any_role_at_any_moment_loses_nothing_acknowledged() {
    let cycles = std::env::var("ZIPNET_CRASH_CYCLES").map_or(1, |count| count.parse().unwrap());
    let tool = Tool::init_without_safe_resends();
    let commands = [
        "server --key server-1.key",
        "server --key server-2.key",
        "server --key server-3.key",
        "aggregator --key aggregator.key",
    ];
    let mut roles = commands.map(|command| tool.start(command));
    let start_client = || Client(tool.start("submit --allow-unsafe-resends"), Vec::new());
    let mut clients = [(); 4].map(|()| start_client());
    let reader = tool.start("read --from 0");
    let (mut sent, mut acknowledged) = (0, Vec::new());

    // Each server, so also the leader; the only aggregator; a client; and all of them at once. The
    // second server also loses its disk.
    let faults: [&[usize]; 6] = [&[0], &[1], &[2], &[3], &[4], &[0, 1, 2, 3]];
    for victims in faults.iter().cycle().take(cycles * faults.len()) {
        let before = reader.lines().len();
        for client in &mut clients {
            for _ in 0..3 {
                sent += 1;
                client.1.push(format!("number {sent}"));
                assert!(client.0.write(&format!("number {sent}\n")));
            }
        }
        let progress = reader.wait_written(|lines| (lines.len() > before).then_some(()));
        assert!(
            progress.is_some(),
            "{:#?}",
            roles.each_ref().map(Process::said)
        );
        // This picks the stage of the round at which the victims die.
        let phase = Duration::from_millis(mosaik::Digest::random().as_bytes()[0].into());
        println!("killing {victims:?} after {phase:?}");
        std::thread::sleep(phase);
        for &victim in *victims {
            if let Some(role) = roles.get_mut(victim) {
                role.kill();
            } else {
                clients[0].0.kill();
                clients[0].0.wait(seconds(10));
                acknowledged.extend(clients[0].landed());
                clients[0] = start_client();
            }
        }
        if *victims == [1] {
            std::fs::remove_dir_all(tool.path("server-2.data")).unwrap();
        }
        for &victim in victims.iter().filter(|victim| **victim < commands.len()) {
            roles[victim] = tool.start(commands[victim]);
        }
        for Client(process, messages) in &clients {
            let settled = process.written_within(seconds(120), |lines| {
                (lines.len() == messages.len()).then_some(())
            });
            assert!(
                settled.is_some(),
                "{:#?} {:#?}",
                process.said(),
                roles.each_ref().map(Process::said)
            );
        }
    }
    for client in &clients {
        assert_eq!(client.landed(), client.1, "{:#?}", client.0.lines());
        acknowledged.extend(client.landed());
    }

    assert!(clients[1].0.write("the end\n"));
    let read = [reader, tool.start("read --from 0")].map(|reader| {
        let all = |lines: &[String]| (lines.last()? == "the end").then(|| lines.to_vec());
        reader
            .wait_written(all)
            .unwrap_or_else(|| panic!("{:#?}", reader.said()))
    });
    assert_eq!(read[0], read[1]);
    let distinct: BTreeSet<_> = read[0].iter().collect();
    assert_eq!(distinct.len(), read[0].len());
    assert!(
        acknowledged
            .iter()
            .all(|message| distinct.contains(message))
    );
}

/// Waits for the status that the README requires before a replacement.
fn wait_for_vote(tool: &Tool, number: usize, server: &Process) {
    server.wait_said("readiness", |line| (line == "ready").then_some(()));
    let mut logs = tool
        .path(&format!("server-{number}.data"))
        .read_dir()
        .unwrap();
    let directory = logs.next().unwrap().unwrap().path();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    until("the server votes", || {
        let node = runtime.block_on(control::status(&directory)).unwrap();
        let group = &node.groups[0];
        let mut voters = group
            .members
            .iter()
            .filter(|member| member.standing == "voter");
        group.can_lose == Some(1) && voters.any(|voter| voter.is_self && !voter.is_lost)
    });
}

#[test]
fn the_history_survives_the_replacement_of_every_machine_if_the_keys_are_kept() {
    let tool = Tool::init("");
    let start = |number| tool.start(&format!("server --key server-{number}.key"));
    let mut servers = [1, 2, 3].map(start);
    let _others =
        ["aggregator --key aggregator.key", "cover", "cover"].map(|role| tool.start(role));
    let mut client = Client(tool.start("submit"), Vec::new());
    let mut publish = |message: String| {
        assert!(client.0.write(&format!("{message}\n")));
        client.1.push(message);
        client.0.wait_lines(client.1.len());
        assert_eq!(client.landed(), client.1);
    };
    publish("before".to_owned());
    for (number, server) in (1..).zip(&servers) {
        wait_for_vote(&tool, number, server);
    }
    for (number, server) in (1..).zip(&mut servers) {
        server.kill();
        std::fs::remove_dir_all(tool.path(&format!("server-{number}.data"))).unwrap();
        *server = start(number);
        wait_for_vote(&tool, number, server);
        publish(format!("after {number}"));
    }
    assert_eq!(tool.start("read --from 0").wait_lines(4), client.1);
}

#[test]
fn clients_and_readers_stop_with_an_error_when_the_whole_history_is_lost() {
    let tool = Tool::init("--servers 1");
    let mut server = tool.start("server --key server-1.key");
    let _aggregator = tool.start("aggregator --key aggregator.key");
    let mut users = ["read --from 0", "cover", "cover", "submit --stay one two"]
        .map(|command| tool.start(command));
    assert!(
        users[0]
            .wait_written(|lines| (lines.len() == 2).then_some(()))
            .is_some()
    );
    server.kill();
    std::fs::remove_dir_all(tool.path("server-1.data")).unwrap();
    let _server = tool.start("server --key server-1.key");
    for user in &mut users {
        assert_eq!(user.wait(seconds(120)).code(), Some(1));
        let said = user.said().concat();
        assert!(said.contains("they have lost their data"), "{said}");
    }
}
