//! [`Proxy`]: stands between relayers and the chain, and holds calls at a chosen step.

use {
    crate::http,
    serde_json::Value,
    std::{
        io::{self, BufRead, BufReader, Read, Write},
        net::{TcpListener, TcpStream},
        sync::{
            Arc, Mutex,
            mpsc::{self, Receiver, Sender},
        },
        thread,
    },
    testkit::seconds,
};

/// A point in a call, given by the RPC method or by the contract's view method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The chain has not seen the call.
    Before(&'static str),
    /// The chain has returned a result, which the caller has not seen.
    After(&'static str),
}

/// The path that a held call was sent to, and the channel that lets it continue.
type Held = (String, Sender<()>);
type Armed = Mutex<Option<(Step, Sender<Held>)>>;

pub(crate) struct Proxy {
    pub(crate) address: String,
    armed: Arc<Armed>,
}

/// Holds every call that reaches a step. Dropping it closes the connections of those calls.
pub(crate) struct Trap {
    step: Step,
    arrivals: Receiver<Held>,
    held: Vec<Sender<()>>,
}

impl Proxy {
    pub(crate) fn start(chain: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let armed = Arc::default();
        let (chain, shared) = (chain.to_owned(), Arc::downgrade(&armed));
        thread::spawn(move || {
            for stream in listener.incoming() {
                let Some(armed) = shared.upgrade() else {
                    return;
                };
                let (stream, chain) = (stream.unwrap(), chain.clone());
                // An error closes the connection. Callers are killed, or give up.
                thread::spawn(move || relay(&stream, &chain, &armed));
            }
        });
        Self { address, armed }
    }

    pub(crate) fn trap(&self, step: Step) -> Trap {
        let (sender, arrivals) = mpsc::channel();
        *self.armed.lock().unwrap() = Some((step, sender));
        let held = Vec::new();
        Trap {
            step,
            arrivals,
            held,
        }
    }
}

impl Trap {
    /// Waits until a call reaches the step, and returns its path without the slash.
    #[track_caller]
    pub(crate) fn wait(&mut self) -> String {
        let step = self.step;
        let held = self.arrivals.recv_timeout(seconds(60));
        let (path, resume) = held.unwrap_or_else(|_| panic!("no call has reached {step:?}"));
        eprintln!("{path} has reached {step:?}");
        self.held.push(resume);
        path[1..].to_owned()
    }

    /// Lets the held calls continue.
    pub(crate) fn release(self) {
        let waiting = self.arrivals.try_iter().map(|(_, resume)| resume);
        for resume in self.held.into_iter().chain(waiting) {
            resume.send(()).unwrap();
        }
    }
}

/// Forwards one call.
fn relay(mut stream: &TcpStream, chain: &str, armed: &Armed) -> io::Result<()> {
    let (path, body) = read_request(stream)?;
    let call: Value = serde_json::from_str(&body)?;
    let method = match (call["method"].as_str(), &call["params"]) {
        (Some("query"), params) => params["method_name"].as_str(),
        // Only the lookup of a receipt's block by its hash belongs to a settlement.
        (Some("block"), params) if !params["block_id"].is_string() => None,
        (method, _) => method,
    };
    let pass = |is_here: &dyn Fn(Step) -> bool| {
        let (resume, resumed) = mpsc::channel();
        let is_held = (armed.lock().unwrap().as_ref()).is_some_and(|(step, trap)| {
            is_here(*step) && trap.send((path.clone(), resume)).is_ok()
        });
        if is_held {
            resumed.recv().map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    pass(&|step| matches!(step, Step::Before(name) if Some(name) == method))?;
    let answer = http::send(chain, "POST", "/", http::JSON, &body)?;
    if !answer.contains("\"error\":") && is_open(stream)? {
        pass(&|step| matches!(step, Step::After(name) if Some(name) == method))?;
    }
    // The chain's `connection: close` keeps the caller from using this connection again.
    stream.write_all(answer.as_bytes())
}

/// Returns whether the caller still waits for its answer.
fn is_open(stream: &TcpStream) -> io::Result<bool> {
    stream.set_nonblocking(true)?;
    let peeked = stream.peek(&mut [0]);
    stream.set_nonblocking(false)?;
    Ok(peeked.is_err_and(|why| why.kind() == io::ErrorKind::WouldBlock))
}

/// Returns the path and the body of a request.
fn read_request(stream: &TcpStream) -> io::Result<(String, String)> {
    let mut reader = BufReader::new(stream);
    let lines = (&mut reader).lines();
    let head = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = head.collect::<io::Result<Vec<_>>>()?;
    let path = head.first().and_then(|line| line.split(' ').nth(1));
    let len = (head.iter()).find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let (path, len) = path.zip(len).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((path.to_owned(), io::read_to_string(reader.take(len))?))
}
