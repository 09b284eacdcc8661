//! Runs the roles as processes, and acts as the owner of both zones.

use crate::{
    processes::{Process, Temporary},
    setup::{Failure, Setup, contains, files},
};

const NOTE: &str = "the treasure is under the third oak";

pub(crate) async fn run() -> Result<(), Failure> {
    let directory = Temporary::new("corridor")?;
    let (setup, secret, _server) = Setup::create(&directory.0)?;
    let start = |role: &[&str]| Process::start(&directory.0, role);
    let _gateway = start(&["gateway", "10"])?;
    let mut vaults = vec![
        start(&["vault", "1"])?,
        start(&["vault", "2"])?,
        start(&["vault", "3"])?,
    ];

    let network = setup.network().await?;
    let gateway = setup.owner(&network, &setup.gateway, &secret)?;
    let vault = setup.owner(&network, &setup.vault, &secret)?.with_guests(3);
    tokio::try_join!(gateway.found(), vault.found())?;
    network.close().await;
    println!("the owner has founded both zones, and has left");
    for vault in &mut vaults {
        vault.expect("votes", "vault")?;
    }

    let mut wallet = start(&["wallet"])?;
    wallet.order(&format!("put map {NOTE}"))?;
    wallet.expect("stored", "stored map")?;

    println!("killing vault 1, and starting it again");
    drop(vaults.remove(0));
    vaults.push(start(&["vault", "1"])?);
    vaults[2].expect("votes", "vault 1")?;
    wallet.order("get map")?;
    wallet.expect("map:", &format!("map: {NOTE}"))?;

    drop(vaults);
    let files = files(&directory.0)?;
    if files.iter().any(|content| contains(content, NOTE)) {
        return Err("the host can read the note".into());
    }
    println!(
        "none of the {} files that the host can read contains the note",
        files.len()
    );
    Ok(())
}
