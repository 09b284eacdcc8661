//! [`WebServer`]: an HTTP server on loopback whose answers a test scripts.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

/// Serves one request per connection until it is dropped.
#[derive(Debug)]
pub struct WebServer {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

/// Encodes a response. `head` is the status, optionally followed by header lines.
pub fn response(head: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

impl WebServer {
    /// Starts a server that sends what `answer` returns for a request's path and query.
    pub fn start(mut answer: impl FnMut(&str) -> Vec<u8> + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("the socket is bound");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::downgrade(&requests);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let Some(log) = log.upgrade() else { return };
                if let Ok(target) = read_target(&stream) {
                    log.lock().expect("no holder panics").push(target.clone());
                    // The client may hang up early, for example on an oversized answer.
                    let _ = stream.write_all(&answer(&target));
                }
            }
        });
        Self { address, requests }
    }

    /// Returns the server's URL, without a trailing slash.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the path and query of each request so far.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no holder panics").clone()
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        self.requests = Arc::default();
        // Wakes the thread so that it ends. This fails only if it has ended already.
        let _ = TcpStream::connect(self.address);
    }
}

fn read_target(stream: &TcpStream) -> io::Result<String> {
    let lines = BufReader::new(stream).lines();
    let head = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = head.collect::<io::Result<Vec<_>>>()?;
    let target = head.first().and_then(|line| line.split(' ').nth(1));
    Ok(target.ok_or(io::ErrorKind::InvalidData)?.to_owned())
}
