//! Realms of a simulated Arm CCA platform are admitted, renew their tickets, and are revoked.

use {
    crate::support::{named_consumer, succeeds, two_nodes, until, within},
    chrono::TimeDelta,
    futures::SinkExt,
    mosaik::{
        tee::{
            Revocable,
            cca::{Cca, NetworkCcaError, NetworkCcaExt},
            testing::{Vendor, cca::Device},
        },
        tickets::Revocations,
    },
};

#[tokio::test]
async fn a_realm_is_admitted_until_its_platform_is_revoked() {
    let ((vault, realm), list) = (two_nodes().await, Revocations::new());
    let device = Device::new().with_measurement([7; 32]);
    let policy = Cca::new()
        .allow_platforms([device.platform_key()])
        .allow_measurement([7; 32])
        .allow_any_firmware();
    let producer = vault.streams().producer::<u32>().with_stream_id("secrets");
    let mut producer = producer
        .require_ticket(Revocable::new(policy, list.clone()))
        .build()
        .unwrap();
    let cca = realm.cca().with_source(device);
    cca.install_own_ticket().unwrap();
    let mut consumer = named_consumer::<u32>(&realm, "secrets");
    succeeds("it is sent", producer.send(7)).await;
    assert_eq!(within("it arrives", consumer.recv()).await, Some(7));
    let line = format!("processor {}", cca.claims().unwrap().processor);
    list.replace(Revocations::parse(&line).unwrap()).unwrap();
    until("the realm is dropped", || !producer.is_online()).await;
}

#[tokio::test]
async fn only_a_realm_gets_a_ticket_and_renews_it() {
    let (other, realm) = two_nodes().await;
    let intel = other.cca().with_source(Vendor::new().device());
    assert!(!intel.available());
    assert!(matches!(
        intel.install_own_ticket(),
        Err(NetworkCcaError::Source(_))
    ));

    realm
        .cca()
        .with_source(Device::new())
        .with_lifetime(TimeDelta::seconds(2))
        .install_own_ticket()
        .unwrap();
    let ticket = || {
        realm
            .discovery()
            .me()
            .tickets_of(Cca::CLASS)
            .next()
            .cloned()
    };
    let first = ticket().unwrap();
    until("the ticket is renewed", || {
        ticket().is_some_and(|it| it != first)
    })
    .await;
}
