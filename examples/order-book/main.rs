//! An order book replicated across three processes. Each places orders, and all see the same trades in the same order.
//!
//! Without arguments, the program starts three trader processes and compares their reports.

mod book;

use {
    book::{Book, Instruction, Side},
    mosaik::{Network, machines::Member, network::Preset},
    std::{
        error::Error,
        io::{BufRead, BufReader, Read},
        process::{Child, Command, Stdio},
        time::Duration,
    },
};

const TRADERS: [&str; 3] = ["ann", "bob", "cy"];
const ORDERS: u64 = 200;

mosaik::machine!(Orders = Book, "orders");

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [] => oversee(),
        [name, trader] => trade(name, trader).await,
        _ => Err("usage: order-book [<network> <trader>]".into()),
    }
}

/// Starts the traders and checks that their final reports are equal.
fn oversee() -> Result<(), Box<dyn Error>> {
    let name = format!("order-book-{}", std::process::id());
    let program = std::env::current_exe()?;
    let start = |trader: &&str| {
        Command::new(&program)
            .args([name.as_str(), trader])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
    };
    let mut traders = TRADERS
        .iter()
        .map(start)
        .collect::<Result<Vec<Child>, _>>()?;
    let mut reports = Vec::new();
    for trader in &mut traders {
        let stdout = trader.stdout.as_mut().ok_or("no output")?;
        let mut report = String::new();
        BufReader::new(stdout).read_line(&mut report)?;
        print!("{report}");
        reports.push(report);
    }
    for mut trader in traders {
        // Closing a trader's standard input makes it exit.
        drop(trader.stdin.take());
        if !trader.wait()?.success() {
            return Err("a trader failed".into());
        }
    }
    if reports[0].is_empty() || reports.iter().any(|report| *report != reports[0]) {
        return Err("the traders' order books differ".into());
    }
    Ok(())
}

/// Runs one trader with its own replica of the book.
async fn trade(name: &str, trader: &str) -> Result<(), Box<dyn Error>> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    let network = builder.build().await?;
    let book = Orders::member(&network)?;
    // Wait until all traders vote, so that none trades on a book of its own.
    book.when().resilient(1).await;

    let mut placed = Vec::new();
    for n in 0..ORDERS {
        placed.push(place(&book, trader, n).await?);
    }
    // Cancel every tenth order. Trades that it has already made are unaffected.
    for order in placed.into_iter().step_by(10) {
        let trader = trader.to_owned();
        book.execute(Instruction::Cancel { trader, order }).await?;
    }

    let all = (ORDERS + ORDERS.div_ceil(10)) * TRADERS.len() as u64;
    let mut view = book.query(()).await?;
    while view.instructions < all {
        tokio::time::sleep(Duration::from_millis(20)).await;
        view = book.query(()).await?;
    }
    let volume: u64 = view.trades.iter().map(|trade| trade.quantity).sum();
    println!(
        "{} trades, volume {volume}, last {:?}; bid {:?}, ask {:?}, {} open",
        view.trades.len(),
        view.trades.last(),
        view.best_bid,
        view.best_ask,
        view.open,
    );
    // Keep running until standard input closes, because other traders may still be catching up.
    let wait = || std::io::stdin().read_to_end(&mut Vec::new());
    tokio::task::spawn_blocking(wait).await??;
    network.close().await;
    Ok(())
}

/// Places the `n`th order of a trader around a price of 1,000.
async fn place(book: &Member<Book>, trader: &str, n: u64) -> Result<u64, Box<dyn Error>> {
    let seed: u64 = trader.bytes().map(u64::from).sum();
    let noise = (n + 1_000 * seed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    let order = Instruction::Place {
        trader: trader.to_owned(),
        side: if noise.is_multiple_of(2) {
            Side::Buy
        } else {
            Side::Sell
        },
        price: 990 + noise % 21,
        quantity: 1 + noise % 5,
    };
    Ok(book.execute(order).await?)
}
