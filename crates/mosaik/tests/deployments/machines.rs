//! A deployment's machine: its name, its members and its clients.

use {
    super::{Config, FRONT, clerks, make_clerk},
    crate::{
        machines::bank::{Bank, Command},
        support::{succeeds, two_nodes, within},
    },
    core::time::Duration,
    mosaik::{
        SecretKey,
        deployments::{Access, BindOptions, Deployment, Instance},
        machines::Error,
    },
    testkit::seconds,
};

mosaik::deployment! {
    Custody for Config, "custody", schema: 1;
    machine bank = Bank, users: Config::clients, operators: Config::servers,
        election_timeout: Duration::from_secs(1);
    machine vault = Bank, shards: 4, operators: |_| Access::OPEN;
}

#[test]
fn a_machines_name_depends_on_its_instance_and_item_only() {
    let name = |instance| {
        let config = Config {
            instance,
            clients: clerks(),
            ..FRONT.with_slots(1)
        };
        Custody::bank(&config).name().to_owned()
    };
    let instance = Custody::fingerprint(&FRONT).instance_id().to_string();
    let expected = format!("custody/front/bank-{}", &instance[..16]);
    assert_eq!(Custody::bank(&FRONT).name(), expected);
    assert_eq!(name(Instance::new("front").with_epoch(1)), expected);
    let operator = *SecretKey::generate().public().as_bytes();
    assert_ne!(
        name(Instance::new("front").with_operator(operator)),
        expected
    );

    let vault = Custody::vault(&FRONT);
    assert_eq!(vault.name(), expected.replace("bank", "vault"));
    assert!(format!("{:?}", vault.config()).contains("shards: Some(4)"));
}

#[tokio::test]
async fn users_reach_only_an_operators_member_and_a_successor_finds_the_state() {
    let (user, operator) = two_nodes().await;
    let config = Config {
        servers: clerks(),
        ..FRONT
    };
    make_clerk(&operator);
    let server = Custody::serve(&operator, &config).unwrap();
    let member = server.bank(&operator).unwrap();
    succeeds("online", member.online()).await;
    let options = BindOptions::default().with_timeout(seconds(60));
    let handles = succeeds("binding", Custody::bind_with(&user, &config, options)).await;
    let bank = handles.bank(&user).with_timeout(seconds(60));
    let deposit = bank.execute(Command::Deposit("ada".into(), 5));
    assert_eq!(succeeds("a deposit", deposit.send()).await, Some(5));

    let successor = Config {
        instance: Instance::new("front").with_epoch(1),
        ..config.with_slots(9)
    };
    let later = Custody::bank(&successor).client(&user);
    let deposit = later.execute(Command::Deposit("ada".into(), 1));
    assert_eq!(succeeds("a deposit", deposit.send()).await, Some(6));

    // The member does not satisfy this `operators` rule.
    let stricter = Config {
        servers: Access::service("custody"),
        ..FRONT
    };
    let wary = Custody::bank(&stricter).client(&user);
    let deposit = wary.with_timeout(seconds(1));
    let deposit = deposit.execute(Command::Deposit("ada".into(), 1));
    let refused: Error = within("a refusal", deposit.send()).await.unwrap_err();
    assert_eq!(refused.has_run(), Some(false), "{refused}");
}
