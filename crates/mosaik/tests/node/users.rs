//! Runs the README's two programs, which have no settings and no log. Each runtime directory stands for a user.

use {
    futures::SinkExt,
    mosaik::{
        Network, StreamConsumer, StreamProducer,
        collections::{CollectionConfig, Map},
    },
    testkit::{Process, TempDir, piped, seconds, test_command},
};

const ROLE: &str = "MOSAIK_TEST_WEATHER";
const READING: &str = "21.5 °C";

mosaik::stream!(Readings = f64, "weather.readings");

/// Entry point of the child processes. Does nothing unless the variable [`ROLE`] is set.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program() {
    let Ok(role) = std::env::var(ROLE) else {
        return;
    };
    let network = Network::new("weather").await.unwrap();
    if role == "producer" {
        let mut readings = Readings::online_producer(&network).await;
        readings.send(21.5).await.unwrap();
    } else if role == "map" {
        let config = CollectionConfig::default().with_secret("sesame");
        let map = Map::<u8, u8>::writer_with_config(&network, "prices", config);
        map.when().online().await;
    } else {
        let celsius = Readings::consumer(&network).recv().await.unwrap();
        println!("{celsius} °C");
    }
    network.close().await;
}

#[test]
fn programs_without_a_log_name_a_wrong_key_and_a_refused_collection() {
    let user = TempDir::new("user");
    let programs = [
        ("producer", "another network key"),
        ("consumer", "another network key"),
        ("map", "fewer than 32 characters"),
    ]
    .map(|(role, cause)| {
        let mut command = test_command(None, "node::users::program");
        piped(&mut command)
            .env(ROLE, role)
            .env("MOSAIK_RUNTIME_DIR", user.file("run"))
            .env("MOSAIK_PRESET", "local")
            .env(
                "MOSAIK_NETWORK_KEY",
                format!("the-key-of-only-this-program-the-{role}"),
            );
        (Process::start(&mut command), cause)
    });
    for (program, cause) in &programs {
        program.wait_said(cause, |line| line.contains(cause).then_some(()));
    }
}

#[test]
fn one_users_programs_meet_and_another_users_says_why_it_is_alone() {
    let users = TempDir::new("users");
    let start = |user: &str, role: &str| {
        let mut command = test_command(None, "node::users::program");
        piped(&mut command)
            .env(ROLE, role)
            .env("MOSAIK_RUNTIME_DIR", users.file(user))
            .env_remove("MOSAIK_PRESET");
        Process::start(&mut command)
    };
    let has_reading =
        |consumer: &Process| consumer.lines().iter().any(|line| line.contains(READING));
    let (mut producer, other) = (start("ada", "producer"), start("bob", "consumer"));
    let why = other.wait_said("the cause", |line| {
        line.contains("only this user's").then(|| line.to_owned())
    });
    assert!(
        why.contains("weather.readings") && why.contains("mosaik key create"),
        "{why}"
    );
    let mut own = start("ada", "consumer");
    own.succeed(seconds(60));
    producer.succeed(seconds(60));
    assert!(has_reading(&own) && !has_reading(&other));
}
