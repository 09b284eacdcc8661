//! A chat without a server. Start it in several terminals, with a name each, and type:
//!
//! ```sh
//! cargo run -p mosaik-examples --bin group-chat -- alice
//! ```
//!
//! Whoever comes late reads what was said before: it is there for as long as anybody is. `/who` tells
//! who is there, and the end of the input (Ctrl-D) says goodbye. Ctrl-C or closing the terminal
//! leaves without a word, and the others carry on.

use {
    mosaik::{
        Network,
        collections::{Change, Map, Update, Vec},
        futures::StreamExt,
        network::Preset,
    },
    serde::{Deserialize, Serialize},
    std::{error::Error, time::Duration},
    tokio::sync::mpsc,
};

/// Somebody whose process has died is gone after this time.
const AWAY: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Message {
    from: String,
    text: String,
}

/// What the user types, line by line, until the input ends.
fn typed() -> mpsc::Receiver<String> {
    let (line, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let input = std::io::stdin().lines().map_while(Result::ok);
        // Nobody listens any more when the chat has ended.
        let _ = input
            .map(|text| line.blocking_send(text))
            .find(Result::is_err);
    });
    lines
}

/// Shows what there is to read, and then what is new.
fn show(update: Update<(u64, Message)>) {
    let news: std::vec::Vec<_> = match update {
        Update::Content {
            entries,
            has_missed,
            ..
        } => {
            if has_missed {
                // Two chats that began apart have become one.
                println!("--- from the beginning:");
            }
            entries
        }
        Update::Changed { changes, .. } => {
            let added = changes.into_iter().filter_map(|change| match change {
                Change::Added(message) => Some(message),
                _ => None,
            });
            added.collect()
        }
        _ => return,
    };
    for (_, Message { from, text }) in news {
        println!("{from}: {text}");
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = std::env::args().nth(1);
    let name = name.unwrap_or_else(|| format!("guest {}", std::process::id()));
    let shutdown = mosaik::shutdown_signal();
    let network = Network::builder("example-chat").with_preset(Preset::Local);
    let network = network.build().await?;
    let outcome = tokio::select! {
        outcome = chat(&network, name) => outcome,
        () = shutdown => Ok(()),
    };
    network.close().await;
    outcome
}

async fn chat(network: &Network, name: String) -> Result<(), Box<dyn Error>> {
    let says = |text: &str| Message {
        from: name.clone(),
        text: text.to_owned(),
    };
    let messages = Vec::<Message>::writer(network, "chat.messages");
    let people = Map::<String, ()>::writer(network, "chat.people");
    messages.when().online().await;
    people.when().online().await;

    let mut updates = messages.changes();
    let (mut lines, mut time) = (typed(), tokio::time::interval(AWAY / 3));
    messages.push_back(says("(is here)")).await?;
    loop {
        tokio::select! {
            update = updates.next() => show(update.ok_or("the network has closed")?),
            _ = time.tick() => drop(people.insert_with_ttl(name.clone(), (), AWAY).await?),
            line = lines.recv() => match line.as_deref() {
                Some("/who") => println!("{:?}", people.keys().collect::<std::vec::Vec<_>>()),
                Some(text) => drop(messages.push_back(says(text)).await?),
                None => break,
            },
        }
    }
    people.remove(&name).await?;
    let last = messages.push_back(says("(has left)")).await?;
    // All of it was said once it can be read.
    loop {
        let update = updates.next().await.ok_or("the network has closed")?;
        let version = update.version();
        show(update);
        if version >= last {
            break;
        }
    }
    Ok(())
}
