//! A minimal HTTP client, which can also send what a library would refuse to.

use {
    serde_json::Value,
    std::{
        io::{self, Read, Write},
        net::TcpStream,
    },
    testkit::seconds,
};

pub(crate) const JSON: &str = "content-type: application/json\r\n";

/// Sends a request and returns the raw response.
pub(crate) fn send(
    address: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(seconds(60)))?;
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}",
        body.len(),
    );
    // A server that rejects an oversized request early resets the connection, but has answered.
    let sent = stream.write_all(request.as_bytes());
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    if answer.is_empty() {
        sent.and(read)?;
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    String::from_utf8(answer).map_err(io::Error::other)
}

/// Returns the status and the JSON body of a raw response.
pub(crate) fn parse(answer: &str) -> (u16, Value) {
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let body = serde_json::from_str(body).unwrap_or_else(|why| panic!("{why}: {answer}"));
    (status, body)
}
