//! Servers on separate machines, across a partition.

use {
    super::{
        runner::run_all,
        world::{Layout, NETWORK, World, has_said, until},
    },
    testkit::seconds,
};

// Guarantees: K1
#[test]
fn a_wiped_server_and_a_client_that_start_while_cut_off_grant_no_second_lock() {
    run_all(vec![("cut off".to_owned(), Layout::Lan, cut_off)]);
}

fn cut_off(world: &World) {
    let server = |machine: usize, directory: &str| {
        let (identity, directory) = (world.identity(machine), world.path(directory));
        world.tool(
            machine,
            &[
                "server",
                "-n",
                NETWORK,
                "--role",
                "keeper:3",
                "--identity-file",
                &identity,
                "--data-dir",
                &directory,
            ],
        )
    };
    let lock = |machine, script| {
        world.tool(
            machine,
            &[
                "lock", "-n", NETWORK, "--role", "client", "report", "--", "sh", "-c", script,
            ],
        )
    };
    let mut servers = [server(0, "a"), server(1, "b"), server(2, "c")];
    lock(0, "true").succeed(seconds(60));
    until("all servers vote", || {
        let mut list = world.tool(0, &["keeper", "list"]);
        list.wait(seconds(60));
        list.lines().concat().matches(" kept ").count() == 2
    });
    servers[2].kill();
    world.move_to(2, 1);
    servers[2] = server(2, "blank");
    let mut cut_off = lock(2, "echo held");
    until("the client says why it waits", || {
        has_said(&cut_off, "so the server waits for that cluster")
    });
    lock(0, "true").succeed(seconds(60));
    assert!(cut_off.lines().is_empty());
    world.move_to(2, 0);
    cut_off.succeed(seconds(60));
    until("the blank server votes again", || {
        has_said(&servers[2], "the server is ready")
    });
}
