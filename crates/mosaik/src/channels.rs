//! Ordered, two-way messages between two nodes that know each other's id.
//!
//! Channels are for protocols that choose their own peers, such as a consensus engine. A channel
//! is authenticated and encrypted, and has flow control of its own. Nothing is advertised, retried
//! or acknowledged: a channel ends with its connection, and messages under way are then lost. Most
//! programs need [`streams`](crate::streams) or [`functions`](crate::functions) instead.
//!
//! ```no_run
//! # async fn example(server: mosaik::Network, client: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
//! let mut listener = server.channels().listen("echo")?;
//! let channel = client.channels().connect(server.local().id(), "echo").await?;
//! let (mut sender, _) = channel.split();
//! sender.send(["hello".into()]).await?;
//!
//! if let Some(channel) = listener.accept().await {
//!     let (_, mut receiver) = channel.split();
//!     assert_eq!(receiver.recv(1024).await?, "hello");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Under [credentials](crate::credentials), a channel takes the same grants as a function with its
//! name: `work` to listen, and `write` to connect. Each side checks the other, and a lost grant
//! closes the channel.
//!
//! On the wire, each message follows its length, a big-endian `u32`.

pub use mosaik_messaging::channels::{
    AlreadyListening, Channel, ChannelError, Channels, ConnectError, Listener, Receiver, Sender,
};
