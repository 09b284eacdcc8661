//! Feature flags: one node writes them, and the others read them from their local replicas.

use {
    mosaik::{
        CollectionReader, CollectionWriter, Network,
        collections::{Cell, Update},
        futures::StreamExt,
        network::{NetworkError, Preset},
    },
    serde::{Deserialize, Serialize},
    std::error::Error,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flags {
    dark_mode: bool,
    // A field added in a later version needs a default, so that old values can still be read.
    #[serde(default)]
    max_uploads: u32,
}

mosaik::collection!(
    /// The current flags. Operators open this cell as writers, servers as readers.
    FeatureFlags = Cell<Flags>, "example.flags"
);

async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = format!("flags-{}", std::process::id());
    let (operator, server) = (join(&name).await?, join(&name).await?);
    let flags = FeatureFlags::online_writer(&operator).await;
    let first = Flags {
        dark_mode: false,
        max_uploads: 3,
    };
    flags.write(first.clone()).await?;

    let seen = FeatureFlags::online_reader(&server).await;
    let mut changes = seen.changes();
    if let Some(Update::Content { entries, .. }) = changes.next().await {
        println!("the server starts with {entries:?}");
    }
    let version = flags
        .write(Flags {
            dark_mode: true,
            ..first
        })
        .await?;
    seen.when().reaches(version).await;
    // Reads come from local memory, so a server can check the flags on every request.
    let now = seen.read().ok_or("there are flags")?;
    println!("the server continues with {now:?}");
    assert!(now.dark_mode);

    server.close().await;
    operator.close().await;
    Ok(())
}
