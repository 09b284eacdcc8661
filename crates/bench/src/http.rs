//! `mosaik-bench http TOOL`: the HTTP API of three servers, beside the HTTP gateway of three etcd members.

use {
    crate::{
        end::job::Result,
        load,
        measure::{memory_kib, percentile},
    },
    std::{
        fs,
        net::TcpListener,
        path::Path,
        process::{Command, Stdio},
        time::{Duration, Instant},
    },
    testkit::Process,
    tokio::{
        io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
        net::TcpStream,
        task::JoinSet,
        time::{sleep, timeout},
    },
};

const CONNECTIONS: usize = 64;
const VALUE_BYTES: usize = 256;
const ROUNDS: usize = 5;
const WINDOW: Duration = Duration::from_secs(3);
const READERS: usize = 1_000;
const PUBLISHES: usize = 200;
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);
const RUSHING_READERS: usize = 3_000;
const IDLE_CONNECTIONS: usize = 2_000;
const START_TIMEOUT: Duration = Duration::from_mins(1);

struct Connection(BufReader<TcpStream>);

fn request(line: &str, body: &str) -> String {
    format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

impl Connection {
    async fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Returns the next line that begins with `start`.
    async fn line(&mut self, start: &str) -> Result<String> {
        let mut line = String::new();
        loop {
            line.clear();
            if self.0.read_line(&mut line).await? == 0 {
                return Err("the server has closed the connection".into());
            }
            if line.starts_with(start) {
                return Ok(line);
            }
        }
    }

    /// Returns the body of a successful response.
    async fn send(&mut self, request: &str) -> Result<String> {
        self.0.write_all(request.as_bytes()).await?;
        let (status, mut length) = (self.line("HTTP").await?, 0);
        while let Some((name, value)) = self.line("").await?.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse()?;
            }
        }
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).await?;
        let body = String::from_utf8(body)?;
        if status.starts_with("HTTP/1.1 20") {
            Ok(body)
        } else {
            Err(format!("{status}{body}").into())
        }
    }
}

/// Returns a system's write and its read, for one connection's key. etcd takes base64, in which `eHh4` is `xxx`.
fn operations(is_etcd: bool, nth: usize) -> [String; 2] {
    if is_etcd {
        let (key, value) = (format!("{nth:04}"), "eHh4".repeat(VALUE_BYTES / 3) + "eA==");
        return [
            request(
                "POST /v3/kv/put",
                &format!(r#"{{"key":"{key}","value":"{value}"}}"#),
            ),
            request("POST /v3/kv/range", &format!(r#"{{"key":"{key}"}}"#)),
        ];
    }
    let (path, value) = (
        format!("/maps/values/entries/{nth:04}"),
        "x".repeat(VALUE_BYTES),
    );
    [
        request(&format!("PUT {path}"), &format!("\"{value}\"")),
        request(&format!("GET {path}"), ""),
    ]
}

/// Spreads the connections over the servers, as a load balancer would.
async fn rate(ports: &[u16], is_etcd: bool, is_read: bool) -> Result<f64> {
    let mut callers = Vec::new();
    for nth in 0..CONNECTIONS {
        let mut connection = Connection::open(ports[nth % ports.len()]).await?;
        let request = operations(is_etcd, nth)[usize::from(is_read)].clone();
        callers.push(async move || {
            if connection.send(&request).await?.len() < VALUE_BYTES && is_read {
                return Err("a read has returned no value".into());
            }
            Ok(())
        });
    }
    load::rate(WINDOW, callers).await
}

async fn reader(port: u16) -> Result<Connection> {
    let mut connection = Connection::open(port).await?;
    connection
        .0
        .write_all(request("GET /topics/ticks/events", "").as_bytes())
        .await?;
    connection.line("event: ready").await?;
    Ok(connection)
}

/// Returns the times from sending a publish until each reader has the item.
async fn fan_out(port: u16) -> Result<Vec<Duration>> {
    let (mut publisher, started) = (Connection::open(port).await?, Instant::now());
    let item = || {
        request(
            "POST /topics/ticks/items",
            &format!(
                "[\"{}\",{}]",
                "x".repeat(VALUE_BYTES),
                started.elapsed().as_micros()
            ),
        )
    };
    publisher.send(&item()).await?;
    let mut readers = JoinSet::new();
    for _ in 0..READERS {
        let mut connection = reader(port).await?;
        readers.spawn(async move {
            let mut times = Vec::new();
            for _ in 0..PUBLISHES {
                let line = connection.line("data: {\"offset").await?;
                let sent = line
                    .trim_end_matches([']', '}', '\n'])
                    .rsplit(',')
                    .next()
                    .unwrap_or_default();
                times.push(
                    started
                        .elapsed()
                        .saturating_sub(Duration::from_micros(sent.parse()?)),
                );
            }
            Result::Ok(times)
        });
    }
    for _ in 0..PUBLISHES {
        sleep(PUBLISH_INTERVAL).await;
        publisher.send(&item()).await?;
    }
    let all = timeout(START_TIMEOUT, readers.join_all()).await?;
    Ok(all.into_iter().collect::<Result<Vec<_>>>()?.concat())
}

/// Returns the time until all readers that connect at once to a new gateway have their stream.
async fn rush(tool: &str, directory: &Path) -> Result<Duration> {
    let [port] = free_ports()?;
    let _gateway = start(tool, directory, &format!("gateway -n bench --http {port}"));
    wait_for(port, &operations(false, 0)[1]).await?;
    let started = Instant::now();
    let readers: JoinSet<_> = (0..RUSHING_READERS).map(|_| reader(port)).collect();
    let all = timeout(START_TIMEOUT, readers.join_all()).await?;
    let time = started.elapsed();
    all.into_iter().collect::<Result<Vec<_>>>().map(|_| time)
}

/// Returns the growth of a new gateway for each connection that has had one response, or that follows a topic.
async fn idle_kib(tool: &str, directory: &Path, follows: bool) -> Result<f64> {
    let [port] = free_ports()?;
    let gateway = start(tool, directory, &format!("gateway -n bench --http {port}"));
    let [_, read] = operations(false, 0);
    wait_for(port, &read).await?;
    let mut connections = vec![reader(port).await?];
    let before = memory_kib(gateway.id(), "RssAnon")?;
    for _ in 0..IDLE_CONNECTIONS {
        if follows {
            connections.push(reader(port).await?);
        } else {
            let mut connection = Connection::open(port).await?;
            connection.send(&read).await?;
            connections.push(connection);
        }
    }
    Ok((memory_kib(gateway.id(), "RssAnon")? - before) / IDLE_CONNECTIONS as f64)
}

fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let (mut listeners, mut ports) = (Vec::new(), [0; N]);
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}

fn start(program: &str, directory: &Path, arguments: &str) -> Process {
    let mut command = Command::new(program);
    command
        .args(arguments.split_whitespace())
        .current_dir(directory);
    command.env("MOSAIK_PRESET", "local").stdin(Stdio::null());
    Process::start(testkit::piped(&mut command))
}

async fn wait_for(port: u16, request: &str) -> Result<()> {
    let started = Instant::now();
    while let Err(error) = async { Connection::open(port).await?.send(request).await }.await {
        if started.elapsed() > START_TIMEOUT {
            return Err(error);
        }
        sleep(PUBLISH_INTERVAL).await;
    }
    Ok(())
}

async fn measure(tool: &str) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (directory, ports) = (directory.path(), free_ports::<9>()?);
    let (ours, theirs, peers) = (&ports[..3], &ports[3..6], &ports[6..]);
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let members = [0, 1, 2]
        .map(|nth| format!("etcd{nth}={}", url(peers[nth])))
        .join(",");
    let _servers = [0, 1, 2].map(|nth| {
        let (client, peer) = (url(theirs[nth]), url(peers[nth]));
        let etcd = format!(
            "--name etcd{nth} --initial-cluster {members} --log-level error --listen-client-urls {client} \
             --advertise-client-urls {client} --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
        );
        let server = format!("server -n bench --role keeper:3 --data-dir {nth} --http {}", ours[nth]);
        [start("etcd", directory, &etcd), start(tool, directory, &server)]
    });
    for (port, nth) in ports[..6].iter().zip(0..) {
        wait_for(*port, &operations(nth >= 3, 0)[0]).await?;
    }
    for (name, is_read) in [("durable writes", false), ("linearizable reads", true)] {
        let mut rounds = Vec::new();
        for _ in 0..ROUNDS {
            rounds.push((
                rate(ours, false, is_read).await?,
                rate(theirs, true, is_read).await?,
            ));
        }
        let ratio = |(ours, theirs): &(f64, f64)| ours / theirs;
        rounds.sort_by(|one, other| ratio(one).total_cmp(&ratio(other)));
        let ((ours, theirs), [least, median, most]) = (
            rounds[ROUNDS / 2],
            [0, ROUNDS / 2, ROUNDS - 1].map(|rank| ratio(&rounds[rank])),
        );
        println!(
            "{name}: {ours:.0}/s, etcd {theirs:.0}/s, ratio {median:.1} ({least:.1} to {most:.1})"
        );
    }
    let mut times = fan_out(ours[0]).await?;
    let [median, p99] = [50, 99].map(|percent| percentile(&mut times, percent));
    println!("from a publish to {READERS} readers: median {median:.1?}, p99 {p99:.1?}");
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        times.push(rush(tool, directory).await?);
    }
    let [least, median, most] = [0, 50, 100].map(|percent| percentile(&mut times, percent));
    println!(
        "until {RUSHING_READERS} new readers have their stream: {median:.2?} ({least:.2?} to {most:.2?})"
    );
    for (name, follows) in [("idle connection", false), ("idle reader", true)] {
        println!(
            "memory for each {name}: {:.1} KiB",
            idle_kib(tool, directory, follows).await?
        );
    }
    Ok(())
}

pub(crate) fn run(tool: &Path) -> Result<()> {
    testkit::programs::on_path("etcd").ok_or("`etcd` is not on PATH")?;
    let tool = fs::canonicalize(tool)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(measure(&tool.to_string_lossy()))
}
