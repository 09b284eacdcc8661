//! Restarts the voters of a map one at a time, under writes.

use {
    super::{
        client::Client,
        program::{Kind, Request},
        world::{DESK, Layout, NETWORK, STORE, World, is_ready, until},
    },
    std::collections::BTreeSet,
    testkit::{Process, seconds},
};

/// Generates writes by running `mosaik map set`.
struct Load<'w> {
    world: &'w World,
    started: usize,
    /// The acknowledged entries, as `mosaik map ls` prints them.
    acknowledged: BTreeSet<String>,
}

impl<'w> Load<'w> {
    const fn new(world: &'w World) -> Self {
        Self {
            world,
            started: 0,
            acknowledged: BTreeSet::new(),
        }
    }

    /// Runs `work` during one write. Returns the result of `work`, and whether the write succeeded.
    fn during<T>(&mut self, work: impl FnOnce() -> T) -> (T, bool) {
        self.started += 1;
        let key = self.started.to_string();
        let mut write = self.world.map(DESK, "set", &[&key, &key]);
        let outcome = work();
        let is_written = write.wait(seconds(60)).success();
        self.acknowledged
            .extend(is_written.then(|| format!("{key}\t{key}")));
        (outcome, is_written)
    }

    fn until(&mut self, what: &str, condition: impl Fn() -> bool) {
        until(what, || self.during(&condition) == (true, true));
    }

    fn assert_nothing_is_lost(&self) {
        let listed = BTreeSet::from_iter(self.world.shell("ls", &[]));
        let lost: Vec<_> = self.acknowledged.difference(&listed).collect();
        assert!(lost.is_empty(), "the map lacks {lost:?}");
    }
}

#[test]
fn three_keepers_restart_one_at_a_time_under_writes() {
    let world = &World::new(Layout::OneMachine).expect("no namespace is needed");
    let keep = |member: usize| {
        let directory = world.path(&member.to_string());
        world.map(DESK, "keep", &["--data-dir", &directory])
    };
    let mut keepers = [0, 1, 2].map(|member| {
        let keeper = keep(member);
        until("the keeper is online", || is_ready(&keeper));
        keeper
    });
    let mut steady = Client::online(world, DESK, &Kind::WriterWithoutVote, None);
    steady.wait_voters(3);
    let lineage = steady.status().lineage;
    steady.get::<()>(&Request::StartCounting);
    let mut load = Load::new(world);
    for (member, keeper) in keepers.iter_mut().enumerate() {
        load.during(|| keeper.terminate());
        keeper.succeed(seconds(60));
        load.until("two keepers accept writes", || true);
        *keeper = keep(member);
        load.until("the keeper is back", || is_ready(keeper));
        steady.wait_voters(3);
        load.assert_nothing_is_lost();
    }
    let counted: Vec<u64> = steady.get(&Request::StopCounting);
    assert!(!counted.is_empty(), "no background write succeeded");
    load.acknowledged
        .extend(counted.iter().map(|n| format!("n{n}\t{n}")));
    load.assert_nothing_is_lost();
    assert_eq!(
        steady.status().lineage,
        lineage,
        "the group was founded again"
    );
    assert!(!world.logged().concat().contains("violated the protocol"));
}

// Guarantees: K1
#[test]
fn voters_become_clients_of_servers_under_writes() {
    let world = &World::new(Layout::OneMachine).expect("no namespace is needed");
    let directories = ["0", "1", "2"].map(|name| world.path(name));
    let mut voters = directories.each_ref().map(|directory| {
        let voter = world.map(DESK, "keep", &["--data-dir", directory]);
        until("the voter is online", || is_ready(&voter));
        voter
    });
    let mut load = Load::new(world);
    let _servers = ["a", "b", "c"].map(|name| {
        world.tool(
            DESK,
            &[
                "server",
                "-n",
                NETWORK,
                "--role",
                "adopting:3",
                "--data-dir",
                &world.path(name),
            ],
        )
    });
    for (voter, directory) in voters.iter_mut().zip(&directories) {
        load.during(|| voter.terminate());
        voter.succeed(seconds(60));
        *voter = world.map(DESK, "keep", &["--data-dir", directory, "--role", "client"]);
        load.until("the client is online", || is_ready(voter));
    }
    load.until("only the servers vote", || {
        let mut list = world.tool(DESK, &["keeper", "list"]);
        list.wait(seconds(60));
        list.lines()
            .iter()
            .any(|line| line.contains(" kept ") && line.contains(STORE))
    });
    load.during(|| voters.iter_mut().for_each(Process::kill));
    load.until("the servers accept writes", || true);
    load.assert_nothing_is_lost();
    assert!(!world.logged().concat().contains("violated the protocol"));
}
