//! Reads the lines of standard input.

use {
    mosaik::primitives::text,
    std::io::{self, BufRead, Read},
    tokio::sync::mpsc,
};

/// A line's number, and its text or the reason why it has none.
pub(crate) type Line = (u64, Result<String, String>);

/// Yields the lines that are not empty. A line is cut at `max_bytes`, which no valid one reaches.
pub(crate) fn lines(max_bytes: usize) -> mpsc::Receiver<Line> {
    let (sender, receiver) = mpsc::channel(1);
    // A task that blocks on standard input would keep the runtime from shutting down.
    std::thread::spawn(move || {
        let mut input = match text::transcode(io::stdin().lock()) {
            Ok(input) => input,
            Err(error) => {
                // Sending fails only if the command has stopped reading.
                let _ = sender.blocking_send((1, Err(format!("cannot read it: {error}"))));
                return;
            }
        };
        for number in 1.. {
            let (line, is_last) = match read_line(&mut input, max_bytes) {
                Ok(None) => return,
                Ok(Some(bytes)) if bytes.len() >= max_bytes => {
                    (Err("it is far too long".to_owned()), false)
                }
                Ok(Some(bytes)) => match str::from_utf8(&bytes) {
                    Ok(line) => (
                        Ok(text::strip_bom(line)
                            .trim_end_matches(['\r', '\n'])
                            .to_owned()),
                        false,
                    ),
                    Err(_) => (Err("it is not UTF-8".to_owned()), false),
                },
                Err(error) => (Err(format!("cannot read it: {error}")), true),
            };
            let is_empty = line.as_ref().is_ok_and(|line| line.trim().is_empty());
            if !is_empty && sender.blocking_send((number, line)).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

fn read_line(input: &mut impl BufRead, max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    input.take(max_bytes as u64).read_until(b'\n', &mut line)?;
    if line.len() == max_bytes && !line.ends_with(b"\n") {
        input.skip_until(b'\n')?;
    }
    Ok((!line.is_empty()).then_some(line))
}
