//! A ledger that outgrows memory. Its accounts, its transfers and their index are tables on disk.
//!
//! ```sh
//! ledger server -n ledger --data-dir data &
//! ledger machine execute -n ledger ledger '{"Open": [1, 2]}'
//! ledger machine execute -n ledger ledger '{"Transfer": [{"id": 7, "debit": 1, "credit": 2, "amount": 5, "note": 0, "time": 0, "code": 1}]}'
//! ledger machine query -n ledger ledger '{"Balance": 2}'
//! ledger machine query -n ledger ledger '{"Transfers": {"account": 2, "before": null, "limit": 10}}'
//! ```

mod books;
#[cfg(test)]
mod tests;

mosaik::machine!(Ledger = books::Books, "ledger");

fn main() -> std::process::ExitCode {
    mosaik_cli::Program::new().machine(Ledger).main()
}
