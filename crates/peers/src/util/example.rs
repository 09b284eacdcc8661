//! The set-up that the examples in the API documentation share.

/// Opens an example's `main` with a node `network`, which stays on this machine. `two_nodes` adds
/// the node `other`, and `group` a group. With `server`, `network` is the client of a running
/// server. The example ends with `# Ok(()) }`.
#[macro_export]
macro_rules! example {
    () => {
        "\
# #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
# let id = mosaik::NetworkId::random();
# let node = || mosaik::Network::builder(id).with_preset(mosaik::network::Preset::Local).build();
# let network = &node().await?;"
    };
    (two_nodes) => {
        concat!($crate::util::example!(), "\n# let other = &node().await?;")
    };
    (server) => {
        "\
# #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
# let id = mosaik::NetworkId::random();
# let directory = tempfile::tempdir()?;
# let node = || mosaik::Network::builder(id).with_preset(mosaik::network::Preset::Local);
# let server = node().with_role(mosaik::keepers::Role::Keeper { of: 1 });
# let server = server.with_data_dir(directory.path()).build().await?;
# tokio::spawn(async move { mosaik::keepers::Server::new().run(&server).await });
# let network = &node().with_role(mosaik::keepers::Role::Client).build().await?;"
    };
    (group) => {
        concat!($crate::util::example!(), r#"
# use mosaik::groups::{ApplyContext, LogReplaySync, StateMachine};
# struct Sum(u64);
# impl StateMachine for Sum {
#     type Command = u64;
#     type Query = ();
#     type QueryResult = u64;
#     type StateSync = LogReplaySync<Self>;
#     fn signature(&self) -> mosaik::UniqueId { "sum".into() }
#     fn apply(&mut self, number: u64, _: &dyn ApplyContext) { self.0 += number }
#     fn query(&self, (): ()) -> u64 { self.0 }
#     fn state_sync(&self) -> LogReplaySync<Self> { LogReplaySync::default() }
# }
# let key = mosaik::GroupKey::from_secret("example");
// `Sum` adds each command to a number, which its query returns.
let group = network.groups().with_key(key).with_state_machine(Sum(0)).join();
group.when().online().await;"#)
    };
}

pub use example;
