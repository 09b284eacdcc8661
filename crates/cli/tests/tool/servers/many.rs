//! Servers with more objects than wake at a time.

use {
    super::{get, program, server, succeeds},
    crate::{map::Shell, tool::Place},
    mosaik::{
        collections::Map,
        futures::{StreamExt, stream},
        topics::Topic,
    },
    testkit::{Process, until},
    tokio::runtime::Runtime,
};

const TOPICS: u64 = 140;
const MAPS: u64 = 10;

fn wait_ready(servers: &[Process]) {
    for server in servers {
        until("the server is ready", || {
            get(server, "/readyz").starts_with("HTTP/1.1 200")
        });
    }
}

#[test]
fn idle_objects_survive_the_loss_and_return_of_one_server_or_all() {
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let mut servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    let (_entered, node) = (runtime.enter(), program(&runtime, &servers[2]));
    // Each write shows that its object has all earlier ones.
    let write = async |object: u64, round: u64| -> Result<(), String> {
        let name = format!("object-{object}");
        let earlier = if object < TOPICS {
            let publisher = Topic::<u64>::new(&node, &name).publisher();
            let offset = publisher.publish(round).send().await;
            offset.map_err(|why| why.to_string())?
        } else {
            let map = Map::<u64, u64>::client(&node, name.as_str());
            map.online().await.map_err(|why| why.to_string())?;
            map.insert(round, 0).await.map_err(|why| why.to_string())?;
            map.len().await.map_err(|why| why.to_string())? as u64 - 1
        };
        assert_eq!(earlier, round, "{name}");
        Ok(())
    };
    let write_all = |round| {
        let writes = stream::iter(0..TOPICS + MAPS).map(|object| write(object, round));
        let mut writes = writes.buffer_unordered(8);
        while succeeds(&runtime, async { writes.next().await.transpose() }).is_some() {}
    };
    write_all(0);
    wait_ready(&servers);

    // No request wakes the objects, so the servers become ready only if each has learned of both changes.
    servers[0].kill();
    servers[0] = server(&shell, "a", 3);
    wait_ready(&servers);

    servers[1].kill();
    write_all(1);

    servers[0].kill();
    servers[2].kill();
    servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    wait_ready(&servers);
    write_all(2);
}
