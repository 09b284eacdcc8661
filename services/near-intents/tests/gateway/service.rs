//! Runs the service with one process per node, and provides a minimal HTTP client.

use {
    near_intents_core::AccountId,
    serde_json::{Value, json},
    std::{
        io::{BufRead, BufReader, Read, Write},
        net::TcpStream,
        process::{Command, Stdio},
        thread,
        time::{Duration, Instant},
    },
    testkit::{ChildGuard, TempDir, seconds},
};

pub(crate) const KEYS: [&str; 2] = ["the key of the first client", "the key of the other client"];

/// Polls `ask` until it returns `Some`. Panics on timeout.
pub(crate) fn until<T>(mut ask: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(begun.elapsed() < seconds(60), "it does not happen");
        thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) struct Service {
    pub(crate) address: String,
    network: String,
    nodes: Vec<ChildGuard>,
    _directory: TempDir,
}

impl Service {
    pub(crate) fn start() -> Self {
        let network = format!("near-intents-gateway-{}", std::process::id());
        let directory = TempDir::new("gateway");
        let keys = directory.file("keys");
        std::fs::write(&keys, KEYS.join("\n")).unwrap();
        let mut service = Self {
            address: String::new(),
            network: network.clone(),
            nodes: Vec::new(),
            _directory: directory,
        };
        for _ in 0..3 {
            service.node(&["auctioneer", &network], "");
        }
        let keys = keys.display().to_string();
        let gateway = [
            "gateway",
            &network,
            "--listen",
            "127.0.0.1:0",
            "--api-keys",
            &keys,
        ];
        let serves = "serves http://";
        service.address = service.node(&gateway, serves).split_off(serves.len());
        service
    }

    /// Starts a relayer that funds `accounts`, and returns its node index.
    pub(crate) fn start_relayer(&mut self, accounts: [&AccountId; 2]) -> usize {
        let network = self.network.clone();
        let mut relayer = vec!["relayer", &network];
        for account in accounts {
            relayer.extend(["--fund", account.as_str()]);
        }
        self.node(&relayer, "deposits are made");
        self.nodes.len() - 1
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node].kill().unwrap();
    }

    /// Starts a node, waits for an output line that starts with `ready`, and returns that line.
    /// Does not wait if `ready` is empty.
    fn node(&mut self, role: &[&str], ready: &str) -> String {
        let mut node = ChildGuard::spawn(
            Command::new(env!("CARGO_BIN_EXE_near-intents"))
                .arg("--attended")
                .args(role)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped()),
        );
        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
        self.nodes.push(node);
        if ready.is_empty() {
            thread::spawn(move || lines.for_each(drop));
            return String::new();
        }
        let said = lines.find_map(|line| line.ok().filter(|line| line.starts_with(ready)));
        // Drain stdout, so that the node never blocks on a full pipe.
        thread::spawn(move || lines.for_each(drop));
        said.expect("the node has ended")
    }

    /// Calls a JSON-RPC method on the gateway with the first API key, and returns the result.
    pub(crate) fn call(&self, method: &str, params: &Value) -> Value {
        let body = json!({ "jsonrpc": "2.0", "id": "test", "method": method, "params": params });
        let headers = format!(
            "content-type: application/json\r\nx-api-key: {}\r\n",
            KEYS[0]
        );
        let (status, mut answer) = self.request("POST", "/rpc", &headers, &body.to_string());
        assert_eq!((status, &answer["id"]), (200, &json!("test")), "{answer}");
        assert_eq!(answer["error"], Value::Null, "{answer}");
        answer["result"].take()
    }

    pub(crate) fn get(&self, path: &str) -> (u16, Value) {
        self.request(
            "GET",
            path,
            &format!("authorization: Bearer {}\r\n", KEYS[0]),
            "",
        )
    }

    pub(crate) fn request(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: &str,
    ) -> (u16, Value) {
        let answer = self.raw(method, path, headers, body);
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        (
            status,
            serde_json::from_str(body).unwrap_or_else(|why| panic!("{why}: {answer}")),
        )
    }

    /// Sends an HTTP request and returns the raw response.
    pub(crate) fn raw(&self, method: &str, path: &str, headers: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(seconds(60))).unwrap();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n",
            self.address,
            body.len(),
        );
        stream.write_all(head.as_bytes()).unwrap();
        // The write may fail if the gateway rejects an oversized request early.
        let sent = stream.write_all(body.as_bytes());
        let mut answer = Vec::new();
        let read = stream.read_to_end(&mut answer);
        assert!(!answer.is_empty(), "no answer: {sent:?}, {read:?}");
        String::from_utf8(answer).unwrap()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            drop(node.stdin.take());
        }
        for node in &mut self.nodes {
            node.wait().unwrap();
        }
    }
}
