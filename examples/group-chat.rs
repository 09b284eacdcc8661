//! A chat without a server. Start it in several terminals, with a name each, and type:
//!
//! ```sh
//! cargo run -p mosaik-examples --bin group-chat -- alice
//! ```
//!
//! Late joiners see the earlier messages, which are kept as long as any participant is running.
//! `/who` lists the participants. Ctrl-D leaves with a goodbye message; Ctrl-C or closing the
//! terminal leaves without one. The chat continues for the others.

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

/// A participant that stops refreshing its entry disappears from `/who` after this time.
const PRESENCE_TTL: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Message {
    from: String,
    text: String,
}

/// Reads lines from standard input on a separate thread.
fn stdin_lines() -> mpsc::Receiver<String> {
    let (line, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let input = std::io::stdin().lines().map_while(Result::ok);
        // Sending fails only after the chat has ended; stop reading then.
        let _ = input
            .map(|text| line.blocking_send(text))
            .find(Result::is_err);
    });
    lines
}

/// Prints the messages of an update: either the whole history or newly added messages.
fn show(update: Update<(u64, Message)>) {
    let messages: std::vec::Vec<_> = match update {
        Update::Content {
            entries,
            has_missed,
            ..
        } => {
            if has_missed {
                // The history is printed again, for example after two separate chats have merged.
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
    for (_, Message { from, text }) in messages {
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
    let (mut lines, mut time) = (stdin_lines(), tokio::time::interval(PRESENCE_TTL / 3));
    messages.push_back(says("(is here)")).await?;
    loop {
        tokio::select! {
            update = updates.next() => show(update.ok_or("the network has closed")?),
            _ = time.tick() => drop(people.insert_with_ttl(name.clone(), (), PRESENCE_TTL).await?),
            line = lines.recv() => match line.as_deref() {
                Some("/who") => println!("{:?}", people.keys().collect::<std::vec::Vec<_>>()),
                Some(text) => drop(messages.push_back(says(text)).await?),
                None => break,
            },
        }
    }
    people.remove(&name).await?;
    let last = messages.push_back(says("(has left)")).await?;
    // Print the remaining messages, up to our own goodbye.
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
