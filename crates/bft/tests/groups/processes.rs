//! Validators as processes.

use {
    crate::{
        ledger::{self, Ledger},
        tool::{PROGRAM, Tool},
    },
    futures::future::join_all,
    mosaik::{Digest, Network, network::Preset},
    mosaik_bft::{Charter, Client, Seal},
    std::{
        cell::Cell,
        process::{Command, Stdio},
    },
    testkit::{Process, TempDir, future::until, seconds},
};

fn program() -> Command {
    let mut command = Command::new(PROGRAM);
    // A validator exits when its standard input closes.
    testkit::piped(&mut command).stdin(Stdio::piped());
    command
}

/// The demo checks its own result.
#[test]
fn the_demo_succeeds() {
    Process::start(program().arg("demo")).succeed(seconds(240));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_all_validators_loses_no_command_and_repeats_none() {
    let (name, directory) = (format!("kills-{}", Digest::random()), TempDir::new("bft"));
    let builder = || Network::builder(name.as_str()).with_preset(Preset::Local);
    let (data_dirs, mut ids) = (
        [0, 1, 2, 3].map(|index| directory.path().join(index.to_string())),
        Vec::new(),
    );
    for data_dir in &data_dirs {
        let node = builder().with_data_dir(data_dir).build().await.unwrap();
        ids.push(node.local().id());
        node.close().await;
    }
    let list = ids
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",");
    let start = || {
        data_dirs.each_ref().map(|data_dir| {
            let mut command = program();
            command.args(["validator", "--network", &name, "--validators", &list]);
            Process::start(command.arg("--data-dir").arg(data_dir))
        })
    };
    let mut validators = start();
    let network = builder().build().await.unwrap();
    let charter = Charter::new("ledger", ids.clone(), ledger::SIGNATURE).unwrap();
    let client = Client::<Ledger>::connect(&network, &charter).await.unwrap();

    let (count, is_over) = (Cell::new(0), Cell::new(false));
    let send = async |seal: Seal| {
        let mut positions = Vec::new();
        while !is_over.get() {
            let receipt = client.execute_sealed("entry".into(), seal).await.unwrap();
            positions.push(receipt.result().unwrap().0);
            count.set(count.get() + 1);
        }
        positions
    };
    let killing = async {
        for round in 0..4 {
            let goal = count.get() + 20;
            until("more receipts", || count.get() >= goal).await;
            if round < 3 {
                validators.iter_mut().for_each(Process::kill);
                validators = start();
            }
        }
        is_over.set(true);
    };
    let senders = join_all([Seal::None, Seal::None, Seal::None, Seal::UntilOrdered].map(&send));
    let mut positions = tokio::join!(senders, killing).0.concat();
    positions.sort_unstable();
    assert_eq!(positions, (1..=count.get()).collect::<Vec<_>>());
    assert_eq!(
        client.query(()).await.unwrap().result().unwrap().0,
        count.get()
    );
}

#[test]
fn the_commands_create_run_and_change_a_group() {
    let tool = Tool::new();
    let (run, ids) = (|line: &str| tool.run(line), tool.found(5));
    let mut nodes = [0, 1, 2, 3, 4].map(|at| tool.validator(at));
    let first = run("submit NET charter hello --receipt r").unwrap();
    assert!(
        first.starts_with("entry 1,") && first.contains("throwaway key"),
        "{first}"
    );
    assert!(run("verify charter r").unwrap_err().contains("has no key"));

    let vote = |at: usize| {
        run(&format!(
            "vote charter {} --data-dir {at}",
            ids[1..].join(" ")
        ))
    };
    assert!(
        vote(4)
            .unwrap_err()
            .contains("not one of the group's validators")
    );
    for at in 0..3 {
        vote(at).unwrap();
    }
    assert!(run("update NET charter").unwrap().contains(&ids[4]));
    nodes[0].kill();
    let second = run("submit NET charter again --sealed --receipt s").unwrap();
    assert!(second.starts_with("entry 2,"), "{second}");
    let [first, second] = [&first, &second].map(|text| text.lines().next().unwrap());
    assert_eq!(
        run("verify charter r"),
        Ok(format!("{first}\nnotarised: \"hello\"\n"))
    );
    let opened = Ok(format!("{second}\nnotarised: \"again\"\n"));
    assert_eq!(run("verify charter s"), opened);
    let file = |name| tool.directory.file(name);
    std::fs::rename(file("s.key"), file("moved")).unwrap();
    assert!(run("verify charter s").unwrap_err().contains("cannot tell"));
    assert_eq!(run("verify charter s --opening-key moved"), opened);
    mosaik_toolkit::files::create(&file("wrong"), &"0".repeat(64), true).unwrap();
    assert!(run("verify charter s --opening-key wrong").is_err());
    let refused = tool
        .command("update NET charter")
        .env("MOSAIK_NETWORK_KEY", "short")
        .output();
    assert_eq!(refused.unwrap().status.code(), Some(2));

    let charter = Charter::read(file("charter")).unwrap();
    let query = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let network = Network::builder(tool.network.as_str()).with_preset(Preset::Local);
        let network = network.build().await.unwrap();
        let client = Client::<Ledger>::connect(&network, &charter).await.unwrap();
        client.query(()).await.unwrap().to_bytes()
    });
    std::fs::write(file("query"), query).unwrap();
    let refused = run("verify charter query").unwrap_err();
    assert!(
        refused.contains("query") && !refused.contains("entry 2"),
        "{refused}"
    );

    let renamed = std::fs::read_to_string(file("charter"))
        .unwrap()
        .replace("ledger", "other");
    std::fs::write(file("renamed"), renamed).unwrap();
    assert!(
        run("verify renamed r")
            .unwrap_err()
            .contains("another name")
    );
    assert!(
        run("verify charter charter")
            .unwrap_err()
            .contains("malformed receipt")
    );
}
