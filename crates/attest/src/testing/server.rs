//! [`CollateralServer`]: Intel's service, or a cache of it, on loopback.

use {
    crate::tdx::Collateral,
    core::{fmt::Write as _, time::Duration},
    parking_lot::{Condvar, Mutex},
    std::{
        io::{self, BufRead, BufReader, Read, Write},
        net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
        sync::Arc,
        thread,
    },
};

const MAX_REQUEST_BYTES: u64 = 16 << 10;
/// How long a client may stall before its connection is closed.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// An HTTP server on loopback that serves collateral as version 4 of Intel's API does.
///
/// Its content and its faults can be changed while it runs. It stops when it is dropped.
#[derive(Debug)]
pub struct CollateralServer {
    address: SocketAddr,
    shared: Arc<Shared>,
}

/// Which kind of server a [`CollateralServer`] imitates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// A caching service (PCCS). It serves the root's list at `rootcacrl`, in hexadecimal.
    #[default]
    Cache,
    /// An older caching service. All lists are hexadecimal, and one header has its former name.
    OldCache,
    /// Intel's service. It has no `rootcacrl`; the root's list is at `/IntelSGXRootCA.der`.
    Intel,
}

/// What a [`CollateralServer`] does instead of answering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// Answers with this status and no collateral.
    Status(u16),
    /// Answers 429, with this many seconds in `Retry-After`.
    Busy(u32),
    /// Answers 200 with a web page, as a captive portal does.
    Garbage,
    /// Closes the connection in the middle of the body.
    Truncated,
    /// Sends a body that never ends.
    Endless,
    /// Says nothing until the fault is changed.
    Hang,
    /// Closes every connection without an answer.
    Outage,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The latest collateral of each family and set, newest first, and whether it is the early set.
    published: Vec<(Collateral, bool)>,
    dialect: Dialect,
    fault: Option<Fault>,
    requests: usize,
    is_stopped: bool,
}

impl CollateralServer {
    /// Starts a server on a free port. It answers 404 until something is published.
    pub fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, shared) = (listener.local_addr()?, Arc::<Shared>::default());
        let server = Self {
            address,
            shared: Arc::clone(&shared),
        };
        thread::Builder::new().spawn(move || {
            while let Ok((stream, _)) = listener.accept()
                && !shared.state.lock().is_stopped
            {
                let shared = Arc::clone(&shared);
                // An error means that the client has left.
                thread::spawn(move || drop(shared.serve(&stream)));
            }
        })?;
        Ok(server)
    }

    /// Returns the server's URL, such as `http://127.0.0.1:40000`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Serves `collateral` as its family's standard set. Its revocation lists and its enclave
    /// identity are served for all families.
    pub fn publish(&self, collateral: Collateral) {
        self.insert(collateral, false);
    }

    /// Serves `collateral` to clients that ask for `update=early`.
    pub fn publish_early(&self, collateral: Collateral) {
        self.insert(collateral, true);
    }

    fn insert(&self, collateral: Collateral, is_early: bool) {
        let published = &mut self.shared.state.lock().published;
        published.retain(|(old, early)| (old.family(), *early) != (collateral.family(), is_early));
        published.insert(0, (collateral, is_early));
    }

    /// Changes the kind of server.
    pub fn set_dialect(&self, dialect: Dialect) {
        self.shared.state.lock().dialect = dialect;
    }

    /// Makes every request fail in this way, or with `None` ends the fault.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.shared.state.lock().fault = fault;
        self.shared.changed.notify_all();
    }

    /// Returns the number of requests so far. A family's collateral takes four.
    pub fn requests(&self) -> usize {
        self.shared.state.lock().requests
    }
}

impl Drop for CollateralServer {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.set_fault(Some(Fault::Outage));
        // The connection only wakes the listener. If it fails, the listener has already ended.
        drop(TcpStream::connect(self.address));
    }
}

impl Shared {
    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(CLIENT_TIMEOUT))?;
        stream.set_write_timeout(Some(CLIENT_TIMEOUT))?;
        let lines = BufReader::new(stream.take(MAX_REQUEST_BYTES)).lines();
        let head = lines
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty());
        let head: Vec<_> = head.collect();
        let target = head.first().and_then(|line| line.split(' ').nth(1));
        let (fault, answer) = {
            let mut state = self.state.lock();
            state.requests += 1;
            (self.changed).wait_while(&mut state, |state| state.fault == Some(Fault::Hang));
            (state.fault, target.and_then(|target| state.answer(target)))
        };
        let (status, headers, body) = match (fault, answer) {
            (Some(Fault::Outage), _) => return Ok(()),
            (Some(Fault::Endless), _) => {
                stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")?;
                return io::copy(&mut io::repeat(b' '), &mut stream).map(drop);
            }
            (Some(Fault::Status(status)), _) => (status, String::new(), Vec::new()),
            (Some(Fault::Busy(wait)), _) => (429, format!("Retry-After: {wait}\r\n"), Vec::new()),
            (Some(Fault::Garbage), _) => (200, String::new(), b"<html>Sign in</html>".to_vec()),
            (_, Some((headers, body))) => (200, headers, body),
            (_, None) => (404, String::new(), b"No cache data".to_vec()),
        };
        let length = body.len();
        let head = format!(
            "HTTP/1.1 {status} \r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n"
        );
        let sent = if fault == Some(Fault::Truncated) {
            length / 2
        } else {
            length
        };
        stream.write_all(&[head.as_bytes(), &body[..sent]].concat())
    }
}

impl State {
    /// Returns the headers and the body for a request, or `None` if there is no such document.
    fn answer(&self, target: &str) -> Option<(String, Vec<u8>)> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let value = |name: &str| {
            let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
        };
        let set = |is_early: bool| {
            let all = self.published.iter();
            all.filter(move |(_, early)| *early == is_early)
                .map(|(one, _)| one)
        };
        let mut asked = set(value("update") == Some("early")).chain(set(false));
        let signed = |name: &str, text: &str, signature: &[u8]| {
            let signature = hex::encode(signature);
            format!(r#"{{"{name}":{text},"signature":"{signature}"}}"#).into_bytes()
        };
        match (path, self.dialect) {
            ("/tdx/certification/v4/tcb", dialect) => {
                let family = value("fmspc")?;
                let it = asked
                    .find(|one| one.family().eq_ignore_ascii_case(family))?
                    .source();
                let name = match dialect {
                    Dialect::OldCache => "SGX-TCB-Info-Issuer-Chain",
                    _ => "TCB-Info-Issuer-Chain",
                };
                let body = signed("tcbInfo", &it.tcb_info, &it.tcb_info_signature);
                Some((header(name, &it.tcb_info_issuer_chain), body))
            }
            ("/tdx/certification/v4/qe/identity", _) => {
                let (it, name) = (asked.next()?.source(), "SGX-Enclave-Identity-Issuer-Chain");
                let body = signed(
                    "enclaveIdentity",
                    &it.qe_identity,
                    &it.qe_identity_signature,
                );
                Some((header(name, &it.qe_identity_issuer_chain), body))
            }
            ("/sgx/certification/v4/pckcrl", dialect) => {
                let authority = value("ca")?;
                let it = asked
                    .find(|one| one.processors().authority() == authority)?
                    .source();
                let list = it.pck_crl.clone();
                let body = match (dialect, value("encoding")) {
                    (Dialect::Cache | Dialect::Intel, Some("der")) => list,
                    (Dialect::Intel, _) => pem::encode(&pem::Pem::new("X509 CRL", list)).into(),
                    _ => hex::encode(list).into(),
                };
                Some((
                    header("SGX-PCK-CRL-Issuer-Chain", &it.pck_crl_issuer_chain),
                    body,
                ))
            }
            ("/sgx/certification/v4/rootcacrl", Dialect::Cache | Dialect::OldCache) => {
                let list = hex::encode(&asked.next()?.source().root_ca_crl);
                Some((String::new(), list.into()))
            }
            ("/IntelSGXRootCA.der", Dialect::Intel) => {
                Some((String::new(), asked.next()?.source().root_ca_crl.clone()))
            }
            _ => None,
        }
    }
}

/// Returns a header line with a percent-encoded value.
fn header(name: &str, value: &str) -> String {
    let mut line = format!("{name}: ");
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' {
            line.push(byte.into());
        } else {
            write!(line, "%{byte:02X}").expect("writing to a string cannot fail");
        }
    }
    line + "\r\n"
}
