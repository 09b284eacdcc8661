//! A custody service on 16 shards. A payment is held, and settles after a delay unless it is
//! cancelled. The payer gets a refund if the payee's shard refuses, and a worker pays out.
//!
//! ```sh
//! bank server -n bank --data-dir data &
//! bank machine execute -n bank bank '{"Open": {"name": "ada", "pays_out": false}}'
//! bank machine execute -n bank bank '{"Open": {"name": "bob", "pays_out": true}}'
//! bank machine execute -n bank bank '{"Hold": {"id": 1, "from": "ada", "to": "bob", "amount": 5, "delay_seconds": 3}}'
//! bank machine query -n bank bank ada
//! ```

mod accounts;
#[cfg(test)]
mod tests;

use {
    accounts::{Accounts, Payment},
    mosaik::{Network, topics::Error},
    std::process::ExitCode,
};

mosaik::machine!(Bank = Accounts<1>, "bank", shards: 16);
mosaik::topic!(Payouts = Payment, "bank.payouts");

/// A job comes again if its worker dies, or after a restore. A real worker would therefore give the
/// payment provider a key against repeats, such as the payer and the payment's id.
async fn pay_out(network: &Network) -> Result<(), Error> {
    let mut worker = Payouts::worker(network, "payers");
    while let Some(payment) = worker.next().await? {
        println!("paying {} to {:?}", payment.amount, payment.to);
        payment.done().await?;
    }
    Ok(())
}

fn main() -> ExitCode {
    mosaik_cli::Program::new()
        .machine(Bank)
        .task(pay_out)
        .main()
}
