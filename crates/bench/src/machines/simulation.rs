//! How fast the simulation runs the example's sequencer, with ten transfers a block.

use {
    super::chain::{Chain, Command},
    crate::end::job::Result,
    core::{cell::Cell, time::Duration},
    mosaik::machines::{Error, simulation::Simulation},
    std::time::Instant,
};

const SIMULATED: Duration = Duration::from_secs(1_000);
const ACCOUNTS: u64 = 100;

pub(super) fn measure() -> Result<()> {
    for has_faults in [false, true] {
        // Accounts take turns, so that nearly every nonce is right while there are no faults.
        let sent = Cell::new(0_u64);
        let command = move |_: &mut _| {
            let number = sent.replace(sent.get() + 1);
            let name = |number: u64| (number % ACCOUNTS).to_string();
            match (number / ACCOUNTS).checked_sub(2) {
                None => Command::Open(name(number)),
                Some(nonce) => super::transfer(name(number), name(number + 1), nonce),
            }
        };
        let simulation = Simulation::<Chain<2>>::new().while_leading(|term| async move {
            while term.execute(Command::Seal).await?.is_ok() {
                term.sleep(Duration::from_millis(200)).await;
            }
            Ok::<_, Error>(())
        });
        let mut simulation = simulation
            .commands(command)
            .with_rate(50)
            .with_duration(SIMULATED);
        if !has_faults {
            simulation = simulation.without_faults();
        }
        let started = Instant::now();
        let report = simulation.run(0).map_err(|failure| failure.to_string())?;
        println!("{SIMULATED:?} took {:.2?}: {report:?}", started.elapsed());
    }
    Ok(())
}
