//! [`Market`]: starts the auctioneers, the gateway and the relayers of one market.

use {
    crate::{
        account::Account,
        chain::Chain,
        client::{Client, KEYS},
        nodes::{Nodes, until},
    },
    std::{collections::BTreeSet, fs, path::Path},
    testkit::TempDir,
};

pub(crate) const AUCTIONEERS: [&str; 3] = ["0", "1", "2"];
pub(crate) const SECRET: &str = "the secret of the test's group";

pub(crate) struct Market {
    pub(crate) nodes: Nodes,
    pub(crate) network: String,
    /// The settings of `--config`, without the RPC endpoints.
    config: Option<String>,
    /// Options that every node gets.
    pub(crate) shared: Vec<String>,
    /// Holds each auctioneer's data under its name.
    pub(crate) directory: TempDir,
}

impl Market {
    /// Prepares a market without `--config`.
    pub(crate) fn new(network: &str) -> Self {
        Self {
            nodes: Nodes::new(),
            network: network.to_owned(),
            config: None,
            shared: Vec::new(),
            directory: TempDir::new("market"),
        }
    }

    /// Prepares a market with `--config`, in a network that only this test uses.
    pub(crate) fn configured(test: &str, name: &str, chain_id: &str) -> Self {
        let config = format!(
            "name = {name:?}\nchain_id = {chain_id:?}\ndemo = true\ncontract = \"intents.near\"\n\
             rpc_timeout_ms = 1000\nmax_in_flight = 64\nwindow_ms = 300\n"
        );
        let mut market = Self::new(&network(test));
        market.config = Some(config);
        market
    }

    pub(crate) fn replace_in_config(&mut self, from: &str, to: &str) {
        self.config = self.config.as_ref().map(|text| text.replace(from, to));
    }

    /// Gives all nodes [`SECRET`], and adds the auctioneers' key to the configuration.
    pub(crate) fn protect(&mut self) {
        let file = self.directory.file("secret");
        write_secret(&file, &format!("\u{feff}{SECRET}\r\n"));
        let option = format!("--group-secret={}", file.display());
        self.nodes.start("key", &["auctioneer-key", &option]);
        let line = self.nodes.wait_for_line("key", "auctioneer_key");
        self.replace_in_config("demo = true", &line);
        self.shared.push(option);
    }

    /// Writes a node's configuration, if the market has one, and returns the option that names it.
    pub(crate) fn write_config(&self, name: &str, rpc: &str) -> Option<String> {
        let (config, file) = (
            self.config.as_ref()?,
            self.directory.file(format!("{name}.toml")),
        );
        let urls: Vec<_> = rpc.split(' ').map(|it| format!("http://{it}")).collect();
        fs::write(&file, format!("{config}rpc = {urls:?}\n")).unwrap();
        Some(format!("--config={}", file.display()))
    }

    /// Starts a node. Only a relayer uses `rpc`, which lists addresses separated by spaces.
    pub(crate) fn start(&mut self, name: &str, role: &str, rpc: &str, options: &[String]) {
        let mut arguments = vec![role.to_owned(), self.network.clone()];
        arguments.extend(self.write_config(name, rpc));
        arguments.extend_from_slice(options);
        arguments.extend_from_slice(&self.shared);
        self.nodes.start(name, &arguments);
    }

    pub(crate) fn start_auctioneers(&mut self, rpc: &str) {
        for name in AUCTIONEERS {
            let data = format!("--data-dir={}", self.directory.file(name).display());
            self.start(name, "auctioneer", rpc, &[data]);
        }
    }

    /// Starts the gateway, which admits `rate` requests per second from each client.
    pub(crate) fn start_gateway(&mut self, rpc: &str, rate: u32) -> Client {
        let keys = self.directory.file("keys");
        write_secret(&keys, &KEYS.join("\n"));
        let options = [
            "--listen=127.0.0.1:0".to_owned(),
            format!("--api-keys={}", keys.display()),
            format!("--rate={rate}"),
        ];
        self.start("gateway", "gateway", rpc, &options);
        let address = self.nodes.address("gateway");
        Client { address }
    }

    /// Starts a relayer with a chain of its own, and waits until it has funded `accounts`.
    pub(crate) fn start_own_chain(&mut self, name: &str, accounts: &[Account]) {
        let funds = accounts.iter().map(|one| format!("--fund={}", one.id));
        self.start(name, "relayer", "", &funds.collect::<Vec<_>>());
        self.nodes.wait_for_line(name, "deposits are made");
    }

    /// Starts the auctioneers, a gateway, and a relayer that reaches `chain` at `rpc`.
    pub(crate) fn open(&mut self, chain: &Chain, rpc: &str, relayer: usize) -> Client {
        self.start_auctioneers(rpc);
        self.start("relayer", "relayer", rpc, &[chain.credentials(relayer)]);
        self.start_gateway(rpc, 100_000)
    }

    /// Returns the kinds of problems that the market's running nodes report.
    pub(crate) async fn problems(&self) -> BTreeSet<String> {
        let problems = self.all_problems().await;
        problems.into_iter().map(|problem| problem.kind).collect()
    }

    pub(crate) async fn all_problems(&self) -> Vec<mosaik::inspect::Problem> {
        let (network, mut problems) = (self.network.as_str().into(), Vec::new());
        for node in mosaik::inspect::local_nodes() {
            // The killed nodes do not answer.
            if node.is_in(&network) == Some(true)
                && let Ok(report) = node.report().await
            {
                problems.extend(report.problems);
            }
        }
        problems
    }

    pub(crate) async fn wait_for_problem(&self, kind: &str, is_reported: bool) {
        testkit::future::within(kind, async {
            while self.problems().await.contains(kind) != is_reported {
                tokio::time::sleep(core::time::Duration::from_millis(200)).await;
            }
        })
        .await;
    }

    /// Returns the running auctioneer that was the last to become the leader.
    pub(crate) fn leader(&self) -> &'static str {
        let since = |name| Some((self.nodes.said(name, "leads")?.0, name));
        until("a leader", || {
            AUCTIONEERS.into_iter().filter_map(since).max()
        })
        .1
    }

    pub(crate) fn wait_for_agreement(&self) {
        testkit::until("the auctioneers to agree", || {
            let [first, second, third] = self.states();
            first.is_some() && first == second && first == third
        });
    }

    /// Returns the latest state that each auctioneer has printed.
    pub(crate) fn states(&self) -> [Option<String>; 3] {
        AUCTIONEERS.map(|name| Some(self.nodes.said(name, "commands: state")?.1))
    }
}

#[cfg(feature = "byzantine")]
impl Market {
    fn output(arguments: &[&str]) -> String {
        let output = std::process::Command::new(crate::nodes::PROGRAM)
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(crate) async fn wait_for_chain(&self) {
        self.nodes.wait_for_line("0", "validates and relays");
        self.wait_for_problem("unreadable chain", false).await;
    }

    /// Creates a node's data directory, and returns its id.
    pub(crate) fn node_id(&self, name: &str) -> String {
        let data = format!("--data-dir={}", self.directory.file(name).display());
        Self::output(&["id", &self.network, &data])
    }

    pub(crate) fn write_charter(&self, auctioneers: [&str; 4], rpc: &str) {
        let ids = auctioneers.map(|name| self.node_id(name));
        let config = self.write_config("charter", rpc).unwrap();
        let charter = Self::output(&["charter", &config, &ids[0], &ids[1], &ids[2], &ids[3]]);
        fs::write(self.directory.file("charter"), charter).unwrap();
    }
}

pub(crate) fn network(test: &str) -> String {
    format!("near-intents-{test}-{}", std::process::id())
}

/// Writes a file that only this user can read.
pub(crate) fn write_secret(path: &Path, text: &str) {
    if path.exists() {
        fs::remove_file(path).unwrap();
    }
    mosaik_toolkit::files::create(path, text, true).unwrap();
}
