//! [`Bucket`]: the part of S3 that backups use, with the habits of the less obliging stores.
//!
//! It always lists in pages, and refuses a write without a checksum, as Object Lock does.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::{Duration, Instant},
};

const PAGE_LEN: usize = 5;

pub(super) struct Object {
    content: Vec<u8>,
    created: Instant,
    /// A write makes the object readable again.
    pub(super) is_readable: bool,
}

#[derive(Default)]
pub(super) struct Store {
    pub(super) objects: BTreeMap<String, Object>,
    /// How long a new object is missing from listings, as in Swift.
    pub(super) listing_delay: Duration,
    pub(super) ignores_conditions: bool,
    pub(super) quota_bytes: Option<usize>,
    /// Whether reads of chunks get `SlowDown`.
    pub(super) is_throttling: bool,
    /// How many of the next reads of chunks get no answer, on a connection that stays open.
    pub(super) silent_reads: usize,
    /// How often a chunk has been written over.
    pub(super) rewritten_chunks: usize,
}

struct Request {
    method: String,
    key: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

type Response = (u16, Vec<u8>);

fn refusal(status: u16, code: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>Refused</Message></Error>");
    (status, body.into())
}

impl Store {
    pub(super) fn bytes(&self) -> usize {
        self.objects
            .values()
            .map(|object| object.content.len())
            .sum()
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Response {
        let (prefix, after) = (&query["prefix"], query.get("continuation-token"));
        let listed = self
            .objects
            .iter()
            .filter(|(_, object)| object.created.elapsed() >= self.listing_delay);
        let names =
            listed.filter_map(|(key, _)| key.strip_prefix(prefix)?.split_inclusive('/').next());
        let names: BTreeSet<_> = names
            .filter(|name| after.is_none_or(|after| **name > **after))
            .collect();
        let mut xml = "<ListBucketResult>".to_owned();
        for name in names.iter().take(PAGE_LEN) {
            let key = format!("{prefix}{name}");
            match self.objects.get(&key) {
                Some(object) => write!(
                    xml,
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    object.content.len()
                ),
                None => write!(xml, "<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"),
            }
            .unwrap();
        }
        if let Some(last) = names.iter().nth(PAGE_LEN - 1) {
            write!(xml, "<NextContinuationToken>{last}</NextContinuationToken>").unwrap();
        }
        (200, (xml + "</ListBucketResult>").into())
    }

    fn put(&mut self, request: Request) -> Response {
        let old = self.objects.get(&request.key);
        let is_conditional =
            request.headers.contains_key("if-none-match") && !self.ignores_conditions;
        if !request
            .headers
            .keys()
            .any(|name| name.starts_with("x-amz-checksum-"))
        {
            return refusal(400, "InvalidRequest");
        }
        if is_conditional && old.is_some() {
            return refusal(412, "PreconditionFailed");
        }
        if self
            .quota_bytes
            .is_some_and(|quota| self.bytes() + request.body.len() > quota)
        {
            return refusal(403, "QuotaExceeded");
        }
        let object = Object {
            created: old.map_or_else(Instant::now, |old| old.created),
            content: request.body,
            is_readable: true,
        };
        self.rewritten_chunks += usize::from(old.is_some() && request.key.contains("/chunks/"));
        self.objects.insert(request.key, object);
        (200, Vec::new())
    }

    /// Returns `None` to stay silent.
    fn answer(&mut self, request: Request) -> Option<Response> {
        let is_chunk = request.key.contains("/chunks/");
        Some(match (&*request.method, self.objects.get(&request.key)) {
            ("GET", _) if request.query.contains_key("list-type") => self.list(&request.query),
            ("GET", _) if is_chunk && self.is_throttling => refusal(503, "SlowDown"),
            ("GET", _) if is_chunk && self.silent_reads > 0 => {
                self.silent_reads -= 1;
                return None;
            }
            ("GET", Some(object)) if object.is_readable => (200, object.content.clone()),
            ("GET", Some(_)) => refusal(403, "AccessDenied"),
            ("GET", None) => refusal(404, "NoSuchKey"),
            ("PUT", _) => self.put(request),
            ("DELETE", _) => {
                self.objects.remove(&request.key);
                (204, Vec::new())
            }
            _ => refusal(501, "NotImplemented"),
        })
    }
}

/// Returns `None` at the end of the connection.
fn read_request(from: &mut impl BufRead) -> io::Result<Option<Request>> {
    let lines = from
        .lines()
        .take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let lines = lines.collect::<io::Result<Vec<_>>>()?;
    let Some([method, target]) = lines
        .first()
        .map(|line| [0, 1].map(|nth| line.split(' ').nth(nth).unwrap()))
    else {
        return Ok(None);
    };
    let headers = lines[1..].iter().filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> = headers
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let query = query.split('&').filter_map(|pair| pair.split_once('='));
    let mut body = vec![
        0;
        headers
            .get("content-length")
            .map_or(0, |len| len.parse().unwrap())
    ];
    from.read_exact(&mut body)?;
    Ok(Some(Request {
        method: method.to_owned(),
        key: path.trim_start_matches("/backups/").to_owned(),
        query: query
            .map(|(name, value)| (name.to_owned(), value.replace("%2F", "/")))
            .collect(),
        headers,
        body,
    }))
}

fn serve(mut connection: &TcpStream, store: &Mutex<Store>) -> io::Result<()> {
    connection.set_nodelay(true)?;
    let mut reader = BufReader::new(connection);
    while let Some(request) = read_request(&mut reader)? {
        let Some((status, body)) = store.lock().unwrap().answer(request) else {
            return reader.read_to_end(&mut Vec::new()).map(drop);
        };
        let head = format!(
            "HTTP/1.1 {status} -\r\nContent-Length: {}\r\nETag: \"0\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n",
            body.len()
        );
        connection.write_all(&[head.into(), body].concat())?;
    }
    Ok(())
}

/// Serves the bucket `backups` on loopback, until the test's process ends.
pub(super) struct Bucket {
    pub(super) endpoint: String,
    store: Arc<Mutex<Store>>,
}

impl Bucket {
    pub(super) fn start(store: Store) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let store = Arc::new(Mutex::new(store));
        let shared = Arc::clone(&store);
        thread::spawn(move || {
            for connection in listener.incoming() {
                let store = Arc::clone(&shared);
                // A connection fails when its client is killed.
                thread::spawn(move || serve(&connection?, &store));
            }
        });
        Self { endpoint, store }
    }

    pub(super) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap()
    }
}
