//! The program outside: sends a secret word only to a guest with the measurements that the build predicted.

mod shared;
#[cfg(feature = "simulated")]
mod simulated;

use mosaik::{
    functions::CallError,
    tdx::{Measurement, TICKET_CLASS},
    tickets::TicketValidator,
};

fn predicted() -> shared::Result<[Measurement; 3]> {
    // The build for the image compiles this program too, before there are any measurements.
    let [Some(mrtd), Some(rtmr1), Some(rtmr2)] = [
        option_env!("TDX_EXPECTED_MRTD"),
        option_env!("TDX_EXPECTED_RTMR1"),
        option_env!("TDX_EXPECTED_RTMR2"),
    ] else {
        return Err("this program was built without an image".into());
    };
    Ok([mrtd.parse()?, rtmr1.parse()?, rtmr2.parse()?])
}

/// Returns the expected RTMR0, which covers the host's ACPI code. It depends on the machine, so no build
/// can predict it.
fn machine() -> shared::Result<Measurement> {
    match std::env::var("RTMR0") {
        Ok(digits) => Ok(digits.parse()?),
        Err(_) if cfg!(feature = "simulated") => Ok(Measurement::new([0; 48])),
        Err(_) => {
            Err("set RTMR0 to what the guest prints on a machine whose host you trust".into())
        }
    }
}

async fn count(address: &str, word: &str) -> shared::Result {
    let policy = shared::policy(predicted()?, machine()?);
    #[cfg(feature = "simulated")]
    let policy = policy.with_collateral(simulated::collateral(simulated::ON_HOST)?);
    let network = shared::network([address])?.build().await?;
    let caller = network
        .functions()
        .caller_of(shared::COUNT)
        .require_handler_ticket(policy.clone())
        .build();
    let counted = caller.call(word.to_owned()).await;
    if matches!(counted, Err(CallError::Unavailable)) {
        // A caller ignores handlers that its policy refuses, so the call's error does not name them.
        for peer in network.discovery().catalog().iter() {
            for ticket in peer.tickets_of(TICKET_CLASS) {
                if let Err(why) = policy.judge(ticket.data(), peer) {
                    eprintln!("refused the guest {}: {why}", peer.id().fmt_short());
                }
            }
        }
    }
    network.close().await;
    match counted {
        Ok(count) => println!("{count}"),
        Err(CallError::Application(why)) => return Err(why.into()),
        Err(why) => return Err(why.to_string().into()),
    }
    Ok(())
}

#[tokio::main]
async fn main() -> shared::Result {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["count", address, word] => count(address, word).await,
        #[cfg(feature = "simulated")]
        ["disk", file] => simulated::write_disk(file, predicted()?),
        _ => {
            Err("usage: host count HOST:PORT WORD, or in a simulated build: host disk FILE".into())
        }
    }
}
