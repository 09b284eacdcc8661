//! Tests that a node works the same in a late handler and in another directory, and knows what it offers itself.

use {
    mosaik::{
        Network,
        collections::{Locks, Map, PriorityQueue},
        credentials::{Holder, Root},
        network::Preset,
        testing::TestNetwork,
        topics::{Start, Topic},
    },
    std::{env, fs, sync::Arc, time::Duration},
    testkit::{Process, TempDir, seconds, until},
    tokio::{
        sync::mpsc,
        time::{sleep, timeout},
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_can_use_the_servers_after_its_deadline() {
    let network = TestNetwork::start().await.unwrap();
    let service = Arc::new(network.builder().build().await.unwrap());
    let (node, (finish, mut finished)) = (Arc::clone(&service), mpsc::channel(1));
    let handler = service
        .functions()
        .handler::<(), (), String>()
        .with_function_id("late");
    let _handler = handler
        .serve(move |(), call| {
            let (node, finish) = (Arc::clone(&node), finish.clone());
            async move {
                sleep(call.remaining().unwrap()).await;
                let topic = Topic::<u64>::new(&node, "orders");
                topic.publisher().publish(1).await.unwrap();
                topic.reader(Start::First).next().await.unwrap();
                let queue = PriorityQueue::<u8, u64, u64>::client(&node, "jobs");
                queue.extend([(0, 1, 1)]).await.unwrap();
                drop(queue.claim(seconds(60)).await.unwrap());
                Map::<String, u64>::client(&node, "prices")
                    .online()
                    .await
                    .unwrap();
                drop(Locks::client(&node, "users").acquire("ada").await.unwrap());
                finish.send(()).await.unwrap();
                Ok(())
            }
        })
        .unwrap();
    let caller = network
        .functions()
        .caller::<(), (), String>()
        .with_function_id("late")
        .build();
    caller.when().available().await;
    assert!(
        caller
            .request(())
            .key("once")
            .timeout(seconds(2))
            .send()
            .await
            .is_err()
    );
    assert_eq!(timeout(seconds(60), finished.recv()).await, Ok(Some(())));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn breaking_a_key_ends_only_the_acquisition_that_was_seen() {
    let network = TestNetwork::start().await.unwrap();
    let service = network.builder().build().await.unwrap();
    let locks = Locks::client(&service, "users").with_lease(Duration::from_hours(24));
    let first = locks.acquire("ada").await.unwrap();
    let _other = locks.acquire("bob").await.unwrap();
    let operator = Locks::new(&network, "users");
    let holding = testkit::until_some("the holder is known", || operator.holding("ada"));
    holding.end().await.unwrap();
    let second = locks.try_acquire("ada").await.unwrap().unwrap();
    assert!(second.token().number() > first.token().number());
    holding.end().await.unwrap();
    timeout(seconds(60), first.lost()).await.unwrap();
    for key in ["ada", "bob"] {
        assert!(locks.try_acquire(key).await.unwrap().is_none());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_says_when_the_other_side_is_only_on_this_node() {
    let node = Network::builder("alone")
        .with_preset(Preset::Isolated)
        .build()
        .await
        .unwrap();
    let _producer = node.streams().producer::<u64>().build().unwrap();
    let _consumer = node.streams().consumer::<u64>().build();
    let handler = node.functions().handler::<u64, u64, String>();
    let _handler = handler
        .serve(|number, _| async move { Ok(number) })
        .unwrap();
    let _caller = node.functions().caller::<u64, u64, String>().build();
    for side in ["producer", "consumer", "handler"] {
        let cause = format!("the only {side} is on this node");
        until(&cause, || {
            node.inspect()
                .waits
                .iter()
                .any(|wait| wait.detail.contains(&cause))
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_reloaded_after_the_working_directory_has_changed() {
    // The working directory belongs to the whole process.
    if env::var_os("MAY_CHANGE_DIRECTORY").is_none() {
        let directory = TempDir::new("relative");
        let mut child = testkit::test_command(
            None,
            "keepers::surroundings::files_are_reloaded_after_the_working_directory_has_changed",
        );
        child
            .env("MAY_CHANGE_DIRECTORY", "1")
            .current_dir(directory.file(""));
        Process::start(testkit::piped(&mut child)).succeed(seconds(120));
        assert!(directory.file("data").is_dir());
        return;
    }
    let (home, root) = (env::current_dir().unwrap(), Root::generate());
    let key = mosaik::SecretKey::from_bytes(mosaik::Digest::random().as_bytes());
    let issue = |hours| {
        let lifetime = Duration::from_hours(hours);
        let file = root
            .issue(&Holder::Admin("ada".to_owned()), lifetime)
            .unwrap();
        let ticket = file.ticket(&key.public(), lifetime).unwrap();
        fs::write(home.join("credentials"), file.to_text()).unwrap();
        fs::write(home.join("ticket"), ticket.data()).unwrap();
        ticket
    };
    issue(1);
    let builder = Network::builder("moving")
        .with_preset(Preset::Isolated)
        .with_secret_key(key.clone())
        .with_data_dir("data")
        .with_credentials_file("credentials")
        .with_ticket_file("ticket")
        .unwrap();
    fs::create_dir("elsewhere").unwrap();
    env::set_current_dir("elsewhere").unwrap();
    let node = builder.build().await.unwrap();
    let renewed = issue(3);
    until("the credentials are reloaded", || {
        node.inspect()
            .tickets
            .iter()
            .any(|ticket| ticket.expires_in_ms > Some(7_200_000))
    });
    until("the ticket is reloaded", || {
        node.discovery()
            .catalog()
            .local()
            .tickets()
            .contains_key(&renewed.id())
    });
}
