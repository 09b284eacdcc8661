//! Tests `mosaik dashboard`: its server over plain TCP, and its page in Chromium.

use {
    crate::{
        planted::{self, Planted},
        tool::Place,
    },
    serde_json::{Value, json},
    std::{
        env,
        io::{Read, Write},
        net::TcpStream,
        path::Path,
        process::Command,
        thread,
        time::{Duration, Instant},
    },
    testkit::{
        Process, or_skip, piped,
        programs::{find, on_path},
        seconds, without_proxies,
    },
};

const ON_A_FREE_PORT: [&str; 3] = ["dashboard", "--listen", "0"];

/// A running command that serves the dashboard.
pub(crate) struct Dashboard {
    pub(crate) process: Process,
    url: String,
    address: String,
    /// The path and query of the overview, with the token.
    data: String,
}

impl Dashboard {
    pub(crate) fn start(place: &Place, args: &[&str]) -> Self {
        let process = place.run(args);
        let url = process.wait_lines(1).remove(0);
        let rest = url.strip_prefix("http://").expect("a URL");
        let (address, query) = rest.split_once('/').expect("a path");
        Self {
            process,
            address: address.to_owned(),
            data: format!("/overview.json{query}"),
            url,
        }
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).expect("the dashboard listens");
        stream
            .set_read_timeout(Some(seconds(20)))
            .expect("a timeout");
        stream
    }

    /// Sends a request with exactly these headers. Returns the status, head and body of the response.
    fn request(&self, method: &str, target: &str, headers: &[&str]) -> (u16, String, String) {
        let start = format!("{method} {target} HTTP/1.1");
        let request = [&[start.as_str()], headers, &["", ""]]
            .concat()
            .join("\r\n");
        let mut stream = self.connect();
        stream.write_all(request.as_bytes()).expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        (status.expect("a status"), head.to_owned(), body.to_owned())
    }

    /// Waits for an overview that `find` accepts.
    pub(crate) fn wait_for<T>(&self, find: impl Fn(&Value) -> Option<T>) -> T {
        let deadline = Instant::now() + seconds(60);
        loop {
            let (_, _, body) = self.request("GET", &self.data, &["Host: localhost"]);
            if let Some(found) = find(&serde_json::from_str(&body).expect("JSON")) {
                return found;
            }
            assert!(Instant::now() < deadline, "the last overview: {body}");
            thread::sleep(Duration::from_millis(200));
        }
    }
}

#[test]
fn foreign_hosts_and_origins_are_refused() {
    let place = Place::new();
    let dashboard = Dashboard::start(&place, &ON_A_FREE_PORT);
    let host = format!("Host: {}", dashboard.address);
    let origin = format!("Origin: http://{}", dashboard.address);
    let (host, origin) = (host.as_str(), origin.as_str());
    let cases: &[(u16, &[&str])] = &[
        (200, &[host]),
        (200, &[host, origin]),
        // Through a tunnel, the browser sees another port.
        (200, &["Host: LocalHost:9", "Origin: http://localhost:9"]),
        (200, &["Host: [::1]:9"]),
        (200, &["Host: [::1]"]),
        (403, &[]),
        (403, &["Host:"]),
        (403, &[host, host]),
        (403, &[host, "Host: evil.example"]),
        (403, &["Host: evil.example", "Origin: http://evil.example"]),
        (403, &["Host: localhost.evil.example"]),
        (403, &["Host: 127.0.0.1.evil.example:80"]),
        (403, &["Host: localhost:80@evil.example"]),
        (403, &["Host: 0.0.0.0:80"]),
        (403, &[host, "Origin:"]),
        (403, &[host, "Origin: null"]),
        (403, &[host, "Origin: http://evil.example"]),
        (403, &[host, "Origin: http://127.0.0.1:9"]),
        (
            403,
            &["Host: localhost", "Origin: http://localhost.evil.example"],
        ),
        (403, &[host, origin, "Origin: http://evil.example"]),
    ];
    for (expected, headers) in cases {
        for target in ["/", &dashboard.data] {
            let (status, head, body) = dashboard.request("GET", target, headers);
            assert_eq!(status, *expected, "{target} {headers:?}: {body}");
            for header in ["default-src 'none'", "nosniff", "no-store"] {
                assert!(head.contains(header), "{header}: {head}");
            }
        }
    }
    let absolute = dashboard.request("GET", "http://evil.example/", &[host]);
    assert_eq!(absolute.0, 403);
}

#[test]
fn data_needs_the_token_of_this_run() {
    let place = Place::new();
    // At most one of the two gets the default port.
    let mut dashboard = Dashboard::start(&place, &["dashboard"]);
    let other = Dashboard::start(&place, &["dashboard"]);
    let data = dashboard.data.as_str();
    for (expected, method, target) in [
        (200, "GET", data),
        (403, "GET", "/overview.json"),
        (403, "GET", "/overview.json?token="),
        (403, "GET", &data[..data.len() - 1]),
        (403, "GET", &other.data),
        (405, "POST", data),
        (404, "GET", "/../Cargo.toml"),
    ] {
        let (status, _, body) = dashboard.request(method, target, &["Host: localhost"]);
        assert_eq!(status, expected, "{method} {target}");
        assert_eq!(body.contains("time_ms"), status == 200, "{body}");
    }
    dashboard.process.terminate();
    dashboard.process.succeed(seconds(10));
}

#[test]
fn an_unusable_address_is_explained() {
    let place = Place::new();
    let first = Dashboard::start(&place, &ON_A_FREE_PORT);
    for (address, code, cause) in [
        ("0.0.0.0:0", 2, "SSH tunnel"),
        (&first.address, 1, "in use"),
    ] {
        let mut tool = place.run(&["dashboard", "--listen", address]);
        assert_eq!(tool.wait(seconds(10)).code(), Some(code));
        assert!(tool.said().concat().contains(cause), "{:?}", tool.said());
    }
}

#[test]
fn idle_connections_cannot_block_the_dashboard() {
    let place = Place::new();
    let dashboard = Dashboard::start(&place, &ON_A_FREE_PORT);
    // More than the server accepts at once.
    let mut idle: Vec<_> = (0..80).map(|_| dashboard.connect()).collect();
    assert_eq!(dashboard.request("GET", "/", &["Host: localhost"]).0, 200);
    let closed = idle[0].read_to_end(&mut Vec::new());
    closed.expect("the server has closed the connection");
}

/// The checks are in `tests/page/page.test.js`.
#[test]
fn the_page_works_in_chromium() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/page");
    let programs = || {
        if !directory.join("node_modules/playwright-core").is_dir() {
            return Err(format!("run `npm ci` in {}", directory.display()));
        }
        let browser = browser()?;
        Ok((find("node")?, browser))
    };
    let Some((node, browser)) = or_skip("Node.js, Playwright and Chromium", programs()) else {
        return;
    };
    let place = Place::new();
    let _planted = Planted::start(&place);
    let dashboard = Dashboard::start(&place, &ON_A_FREE_PORT);
    let setup = json!({
        "browser": browser,
        "url": dashboard.url,
        "problems": planted::PROBLEMS,
        "hostile": planted::HOSTILE,
        "timeoutMs": seconds(45).as_millis() as u64,
    });
    let mut command = Command::new(node);
    command
        .args(["--test-reporter=spec", "page.test.js"])
        .env("PAGE_TEST", setup.to_string())
        .current_dir(&directory);
    let mut test = Process::start(piped(without_proxies(&mut command)));
    let status = test.wait(seconds(240));
    let output = [test.lines(), test.said()].concat().join("\n");
    assert!(status.success(), "{output}");
}

pub(crate) fn browser() -> Result<std::path::PathBuf, String> {
    find("chromium").or_else(|why| {
        ["chromium-browser", "google-chrome"]
            .into_iter()
            .find_map(on_path)
            .ok_or(why)
    })
}
