//! Tests the HTTP API through real servers and gateways, beside a Rust program with its own types.

mod access;
mod clients;
mod clusters;
mod events;
mod health;
mod leases;
mod limits;
mod machines;
mod objects;
mod oversight;
mod protocol;
mod proxies;
mod released;
mod shared;
mod values;

use {
    super::{program, server_command, succeeds},
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::{
        Network,
        collections::{Map, PriorityQueue},
        functions::Handler,
        topics::Topic,
    },
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    std::{
        collections::BTreeMap,
        io::{BufRead, BufReader, Read, Write},
        net::TcpStream,
    },
    testkit::{Process, seconds, until},
    tokio::runtime::Runtime,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: u64,
    lines: Vec<Line>,
    state: State,
    note: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    item: String,
    count: u8,
    cents: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    Open,
    Paid { rate: f64, by: (char, u128) },
    Split(BTreeMap<u16, State>),
}

fn order(id: u64) -> Order {
    let line = Line {
        item: "tea".to_owned(),
        count: 2,
        cents: i64::MIN,
    };
    Order {
        id,
        lines: vec![line],
        state: State::Open,
        note: None,
    }
}

/// Returns an order as the API writes it.
fn order_json(id: impl Into<Value>) -> Value {
    let line = json!({ "item": "tea", "count": 2, "cents": i64::MIN.to_string() });
    json!({ "id": id.into(), "lines": [line], "state": "Open", "note": null })
}

/// A program that has given the map, the queue, the topic and the function `orders` its types.
struct Shop {
    _handler: Handler<Order, Order, Line>,
    network: Network,
    runtime: Runtime,
}

impl Shop {
    fn start(server: &Process) -> Self {
        let runtime = Runtime::new().unwrap();
        let network = program(&runtime, server);
        let handler = succeeds(&runtime, async {
            let map = Map::<u64, Order>::client(&network, "orders");
            map.online().await?;
            map.insert(0, order(0)).await?;
            let queue = PriorityQueue::<u8, u64, Order>::client(&network, "orders");
            queue.online().await?;
            queue.insert(9, 0, order(0)).await?;
            queue.remove(&0).await?;
            Topic::<Order>::new(&network, "orders")
                .publisher()
                .publish(order(0))
                .await?;
            let handler = network.functions().handler().with_function_id("orders");
            let served = handler.serve(|order: Order, _| async move {
                // To a fuzzer, an error for its random order would look like a refusal of valid input.
                match order
                    .lines
                    .iter()
                    .find(|it| it.count == 0 && it.item == "tea")
                {
                    Some(empty) => Err(empty.clone()),
                    None => Ok(order),
                }
            });
            Ok::<_, Box<dyn std::error::Error>>(served?)
        });
        Self {
            _handler: handler,
            network,
            runtime,
        }
    }
}

/// A client of one gateway, with the headers that all its requests have.
#[derive(Clone)]
struct Api {
    address: String,
    /// The path under which a proxy serves the API.
    prefix: &'static str,
    headers: String,
}

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    json: Value,
}

impl Response {
    fn read(mut stream: impl Read) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Self {
            status: head[9..12].parse().unwrap(),
            head: head.to_owned(),
            json: serde_json::from_str(body).unwrap_or_else(|_| body.into()),
        }
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head
            .lines()
            .filter_map(|it| it.split_once(": "))
            .find_map(|(it, value)| it.eq_ignore_ascii_case(name).then_some(value))
    }

    #[track_caller]
    fn ok(self) -> Value {
        assert!(matches!(self.status, 200 | 204), "{self:?}");
        self.json
    }

    /// Checks that the request was refused without effect.
    #[track_caller]
    fn refused(self, status: u16, text: &str) -> Value {
        assert_eq!(
            (self.status, &self.json["has_run"]),
            (status, &json!(false)),
            "{self:?}"
        );
        assert_eq!(
            self.header("content-type"),
            Some("application/problem+json")
        );
        assert!(
            self.json["detail"].as_str().unwrap().contains(text),
            "{self:?}"
        );
        self.json
    }
}

impl Api {
    fn of(gateway: &Process) -> Self {
        let line = says(gateway, "the HTTP API is at");
        Self {
            address: line.rsplit('/').next().unwrap().to_owned(),
            prefix: "",
            headers: String::new(),
        }
    }

    fn with(&self, header: &str) -> Self {
        Self {
            headers: format!("{}{header}\r\n", self.headers),
            ..self.clone()
        }
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(seconds(60))).unwrap();
        stream
    }

    /// Sends a request, such as `GET /openapi.json`. HTTP/1.0 spares the tests the decoding of chunks.
    fn begin(&self, line: &str, body: &[u8]) -> TcpStream {
        let host = if self.headers.contains("Host") {
            ""
        } else {
            "Host: localhost\r\n"
        };
        let line = line.replacen(' ', &format!(" {}", self.prefix), 1);
        let head = format!(
            "{line} HTTP/1.0\r\n{host}{}Content-Length: {}\r\n\r\n",
            self.headers,
            body.len()
        );
        let mut stream = self.connect();
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        stream
    }

    fn send(&self, line: &str, body: impl core::fmt::Display) -> Response {
        Response::read(self.begin(line, format!("{body}").as_bytes()))
    }

    fn ask(&self, line: &str) -> Response {
        self.send(line, "")
    }

    fn settle(&self, action: &str, job: &Value) -> Response {
        self.send(
            &format!("POST /leases/{action}"),
            json!({ "lease": job["lease"] }),
        )
    }

    fn wait_for_function(&self, name: &str) {
        until("the gateway knows the function", || {
            self.ask(&format!("POST /functions/{name}/calls")).status != 404
        });
    }

    fn follow(&self, path: &str) -> Events {
        let mut lines = BufReader::new(self.begin(&format!("GET {path}"), b"")).lines();
        assert!(lines.next().unwrap().unwrap().contains(" 200 "), "{path}");
        Events {
            lines,
            id: String::new(),
        }
    }
}

struct Events {
    lines: std::io::Lines<BufReader<TcpStream>>,
    /// What a browser would send as `Last-Event-ID`.
    id: String,
}

impl Events {
    fn try_next(&mut self) -> Option<(String, Value)> {
        let (mut name, deadline) = (String::new(), std::time::Instant::now() + seconds(60));
        loop {
            assert!(
                std::time::Instant::now() < deadline,
                "only heartbeats have come"
            );
            let line = self.lines.next()?.ok()?;
            match line
                .split_once(':')
                .map(|(field, value)| (field, value.trim()))
            {
                Some(("event", value)) => value.clone_into(&mut name),
                Some(("id", value)) => value.clone_into(&mut self.id),
                Some(("data", value)) => return Some((name, serde_json::from_str(value).ok()?)),
                _ => {}
            }
        }
    }

    #[track_caller]
    fn expect(&mut self, name: &str) -> Value {
        let event = self.try_next().unwrap();
        assert_eq!(event.0, name, "{}", event.1);
        event.1
    }

    /// Like `expect`, but passes over the reports of an outage and of its end.
    #[track_caller]
    fn news(&mut self, name: &str) -> Value {
        loop {
            match self.try_next().unwrap() {
                (it, _) if it == "ready" || it == "problem" => {}
                (it, data) => {
                    assert_eq!(it, name, "{data}");
                    return data;
                }
            }
        }
    }
}

/// Returns an address for a program that cannot choose its own port.
fn free_address() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

/// Lets the test hold more connections than a shell allows by default.
fn allow_many_files() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit
        .current
        .map(|it| it.max(limit.maximum.unwrap_or(u64::MAX).min(10_000)));
    setrlimit(Resource::Nofile, limit).unwrap();
}

fn server(shell: &Shell, name: &str, of: usize, options: &str) -> (Process, Api) {
    let mut command = server_command(shell, name, of);
    let server = Process::start(
        command
            .args(["--http", "127.0.0.1:0"])
            .args(options.split_whitespace()),
    );
    let api = Api::of(&server);
    (server, api)
}

fn single() -> (Shell, Process, Api) {
    let shell = Shell(Place::keyed());
    let (server, api) = server(&shell, "a", 1, "");
    says(&server, "the server is ready");
    (shell, server, api)
}

fn gateway(shell: &Shell, options: &str) -> (Process, Api) {
    let gateway = shell.start(format!("gateway -n shop --http 127.0.0.1:0 {options}").trim());
    let api = Api::of(&gateway);
    (gateway, api)
}
