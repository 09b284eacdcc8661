//! A stream of secrets that admits only peers with a valid Intel TDX attestation.
//!
//! Of three peers, one is honest, one forges its evidence, and one presents another peer's ticket.
//! Only the honest peer is admitted.
//!
//! The hardware is simulated, so the example runs anywhere. On real hardware, the vault trusts
//! Intel and fetches collateral from it (the default, without `with_collateral`), and peers omit
//! `with_source`.

use {
    mosaik::{
        Network,
        futures::{SinkExt, StreamExt},
        network::{NetworkError, Preset},
        streams::{Consumer, consumer::ConsumerEvent},
        tdx::{CollateralService, CollateralStore, NetworkTdxExt, TICKET_CLASS},
        tee::testing::{Publication, Vendor},
        tickets::Tdx,
    },
    std::{error::Error, time::SystemTime},
};

const SECRETS: &str = "example.secrets";
/// The expected measurements of the guest's firmware, virtual machine, kernel and program.
const FIRMWARE: [u8; 48] = [0; 48];
const MACHINE: [u8; 48] = [0; 48];
const KERNEL: [u8; 48] = [0x11; 48];
const PROGRAM: [u8; 48] = [0x22; 48];

async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

fn consume(network: &Network) -> Consumer<String> {
    let consumer = network.streams().consumer::<String>();
    consumer.with_stream_id(SECRETS).build()
}

/// Waits until the vault refuses `consumer`, and returns the reason.
async fn refusal(consumer: &Consumer<String>) -> Result<String, &'static str> {
    let mut events = consumer.events();
    while let Some(event) = events.next().await {
        if let ConsumerEvent::Refused { reason, .. } = event {
            return Ok(String::from_utf8_lossy(&reason.reason).into_owned());
        }
    }
    Err("the consumer ended")
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = format!("attested-{}", std::process::id());

    // The simulated vendor publishes collateral, which says which processors can be trusted. The
    // vault fetches it when the first peer arrives.
    let vendor = Vendor::new();
    let server = vendor.serve(&Publication::at(SystemTime::now().into()))?;
    let collateral = CollateralStore::new(vendor.anchor());
    CollateralService::at(&server.url())?.supply(&collateral);

    let vault = join(&name).await?;
    let policy = Tdx::new()
        .require_mrtd(FIRMWARE)
        .require_rtmr0(MACHINE)
        .require_rtmr1(KERNEL)
        .require_rtmr2(PROGRAM)
        .with_collateral(collateral);
    let secrets = vault.streams().producer::<String>().with_stream_id(SECRETS);
    let mut secrets = secrets.require_ticket(policy).build()?;

    let honest = join(&name).await?;
    let device = vendor.device().with_rtmr(1, KERNEL).with_rtmr(2, PROGRAM);
    honest.tdx().with_source(device).install_own_ticket()?;
    let mut reader = consume(&honest);
    secrets.send("the cake is in the oven".into()).await?;
    println!("honest: {:?}", reader.recv().await);

    // The forger reports the right measurements, but its processor is from an untrusted vendor.
    let forger = join(&name).await?;
    let device = Vendor::new()
        .device()
        .with_rtmr(1, KERNEL)
        .with_rtmr(2, PROGRAM);
    forger.tdx().with_source(device).install_own_ticket()?;
    println!("forged evidence: {}", refusal(&consume(&forger)).await?);

    // Tickets are public, but each is bound to one peer's id, so a copied ticket is refused.
    let thief = join(&name).await?;
    let me = honest.discovery().me();
    let ticket = me.tickets_of(TICKET_CLASS).next();
    thief
        .discovery()
        .add_ticket(ticket.ok_or("the honest peer has no ticket")?.clone());
    println!("another's ticket: {}", refusal(&consume(&thief)).await?);

    secrets.send("it is done".into()).await?;
    println!("honest: {:?}", reader.recv().await);
    Ok(())
}
