//! Splits input into items: lines, or frames of equal size.
//!
//! Items are forwarded as soon as they are read, in batches that share one allocation.

use {
    crate::{failure::Failure, session::say},
    bytes::{Bytes, BytesMut},
    mosaik::primitives::text,
    std::{
        io::{self, IsTerminal, Read},
        sync::Once,
    },
    tokio::sync::mpsc,
};

const CHUNK_BYTES: usize = 256 << 10;
/// The capacity of the channel from the reading thread.
const BATCHES: usize = 4;
const MAX_LINE_BYTES: usize = 16 << 20;
const LONG_LINE: io::ErrorKind = io::ErrorKind::FileTooLarge;
const BOM: &[u8] = "\u{feff}".as_bytes();

/// How the input is split into items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// One item per line, without the line ending.
    Lines,
    /// Frames of this many bytes. The last one may be shorter.
    Frames(usize),
}

/// Reads on a dedicated thread. The channel closes at the end of the input or after an error.
pub(crate) fn read(
    reader: impl Read + Send + 'static,
    framing: Framing,
) -> io::Result<mpsc::Receiver<io::Result<Vec<Bytes>>>> {
    let (batches, receiver) = mpsc::channel(BATCHES);
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(move || {
            if let Err(error) = forward(reader, framing, &batches) {
                // Sending fails only if the command has stopped reading.
                let _ = batches.blocking_send(Err(error));
            }
        })?;
    Ok(receiver)
}

/// Adds advice to an error of [`read`], for a command that has `--frames`.
pub(crate) fn advise_frames(error: io::Error) -> io::Error {
    match error.kind() {
        LONG_LINE | io::ErrorKind::InvalidData => {
            io::Error::other(format!("{error}; --frames sends any bytes"))
        }
        _ => error,
    }
}

/// Warns once if `line` seems to be several lines, as classic Mac OS and some spreadsheets end them.
pub(crate) fn warn_of_carriage_returns(line: &[u8]) {
    static WARNED: Once = Once::new();
    if line.trim_ascii().contains(&b'\r') {
        WARNED.call_once(|| {
            say!(r"warning: a carriage return (CR) alone does not end a line; to split there, pipe the input through tr '\r' '\n'");
        });
    }
}

/// Returns a line as the text of an item or job.
pub(crate) fn text_of(line: &[u8]) -> Result<&str, Failure> {
    match str::from_utf8(line) {
        Ok(text) if text.contains('\0') => Err(Failure::usage(
            "it has a zero byte; is it UTF-16 without a byte-order mark?",
        )),
        Ok(text) => Ok(text),
        Err(_) => Err(Failure::usage("it is not UTF-8")),
    }
}

/// Tells a user at a terminal that the command waits for `what`.
pub(crate) fn prompt(what: &str) {
    if io::stdin().is_terminal() {
        say!("reading {what} from standard input; end it with Ctrl-D");
    }
}

/// Reads all of standard input, up to a limit. `what` names the expected input.
pub(crate) async fn read_all(what: &str, max_mebibytes: u64) -> Result<Vec<u8>, Failure> {
    let max = max_mebibytes << 20;
    let read = tokio::task::spawn_blocking(move || {
        let mut bytes = Vec::new();
        io::stdin()
            .take(max + 1)
            .read_to_end(&mut bytes)
            .map(|_| bytes)
    });
    let bytes = read.await.map_err(io::Error::other)??;
    if bytes.len() as u64 > max {
        return Err(Failure::usage(format!(
            "standard input exceeds the limit of {max_mebibytes} MiB for {what}; nothing was sent"
        )));
    }
    Ok(bytes)
}

/// Removes the line ending that `echo` and editors put after a value.
pub(crate) fn without_line_ending(text: &str) -> &str {
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    line.unwrap_or(text)
}

fn forward(
    reader: impl Read,
    framing: Framing,
    batches: &mpsc::Sender<io::Result<Vec<Bytes>>>,
) -> io::Result<()> {
    let mut reader: Box<dyn Read> = match framing {
        Framing::Lines => text::transcode(reader)?,
        Framing::Frames(_) => Box::new(reader),
    };
    let mut splitter = Splitter {
        framing,
        pending: BytesMut::new(),
        is_text: true,
    };
    while let Some(batch) = splitter.next(&mut reader)?
        && batches.blocking_send(Ok(batch)).is_ok()
    {}
    Ok(())
}

struct Splitter {
    framing: Framing,
    /// Bytes that do not form a complete item yet.
    pending: BytesMut,
    /// True until a zero byte is read. From then on, the input is treated as binary, so
    /// carriage returns and byte-order marks are no longer stripped.
    is_text: bool,
}

impl Splitter {
    /// Returns the next batch of complete items, or `None` at the end of the input.
    fn next(&mut self, reader: &mut impl Read) -> io::Result<Option<Vec<Bytes>>> {
        loop {
            let old = self.pending.len();
            self.pending.resize(old + CHUNK_BYTES, 0);
            let outcome = reader.read(&mut self.pending[old..]);
            self.pending
                .truncate(old + outcome.as_ref().map_or(0, |new| *new));
            match outcome {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
                Ok(0) if self.pending.is_empty() => return Ok(None),
                Ok(0) => {
                    let last = self.pending.split().freeze();
                    if self.framing == Framing::Lines && self.is_text {
                        warn_of_carriage_returns(&last);
                    }
                    return Ok(Some(self.items(&last)));
                }
                Ok(_) => {
                    self.is_text = self.is_text && !self.pending[old..].contains(&0);
                    let whole = self.whole(old);
                    if whole > 0 {
                        let whole = self.pending.split_to(whole).freeze();
                        return Ok(Some(self.items(&whole)));
                    }
                    if self.framing == Framing::Lines && self.pending.len() > MAX_LINE_BYTES {
                        return Err(io::Error::new(
                            LONG_LINE,
                            format!("a line is longer than {MAX_LINE_BYTES} bytes"),
                        ));
                    }
                }
            }
        }
    }

    /// Returns how many pending bytes form complete items. The first `old` bytes are known to
    /// contain no newline, so the search skips them.
    fn whole(&self, old: usize) -> usize {
        match self.framing {
            Framing::Frames(size) => self.pending.len() / size * size,
            Framing::Lines => {
                let end = self.pending[old..].iter().rposition(|byte| *byte == b'\n');
                end.map_or(0, |end| old + end + 1)
            }
        }
    }

    fn items(&self, whole: &Bytes) -> Vec<Bytes> {
        match self.framing {
            Framing::Frames(size) => whole
                .chunks(size)
                .map(|frame| whole.slice_ref(frame))
                .collect(),
            Framing::Lines => whole
                .split_inclusive(|byte| *byte == b'\n')
                // A file that contains only a byte-order mark has no lines.
                .filter(|line| *line != BOM)
                .map(|line| whole.slice_ref(self.content(line)))
                .collect(),
        }
    }

    /// Strips the line ending and any byte-order mark. A mark can start any line, not only the
    /// first, because the input may consist of concatenated files.
    fn content<'l>(&self, line: &'l [u8]) -> &'l [u8] {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        if !self.is_text {
            return line;
        }
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        text::strip_bom_bytes(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that gives a few bytes at a time.
    struct Trickle(Vec<u8>, usize);

    impl Read for Trickle {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let len = self.1.min(self.0.len()).min(buffer.len());
            buffer[..len].copy_from_slice(&self.0[..len]);
            self.0.drain(..len);
            Ok(len)
        }
    }

    fn items(input: &[u8], step: usize, framing: Framing) -> Vec<Bytes> {
        let mut batches = read(Trickle(input.to_vec(), step), framing).expect("a thread");
        let mut items = Vec::new();
        while let Some(batch) = batches.blocking_recv() {
            items.extend(batch.expect("readable"));
        }
        items
    }

    fn lines(input: &[u8], step: usize) -> Vec<Bytes> {
        items(input, step, Framing::Lines)
    }

    #[test]
    fn line_endings_and_byte_order_marks_are_stripped() {
        let expected = [&b"one"[..], b"", b"", "fünf".as_bytes(), b"no end"];
        for input in [
            "one\n\n\nfünf\nno end",
            "one\n\n\nfünf\nno end\n",
            "one\r\n\r\n\r\nfünf\r\nno end\r\n",
            "\u{feff}one\r\n\n\n\u{feff}fünf\nno end",
        ] {
            for step in [1, 2, 3, 7, 1_000] {
                assert_eq!(lines(input.as_bytes(), step), expected, "steps of {step}");
            }
        }
        assert!(lines(b"", 1).is_empty() && lines(BOM, 1).is_empty());
    }

    #[test]
    fn only_frames_take_invalid_utf_16() {
        let input = b"\xff\xfea\0b\0\n";
        let mut batches = read(&input[..], Framing::Lines).expect("a thread");
        let error = batches.blocking_recv().expect("an answer").unwrap_err();
        let error = advise_frames(error).to_string();
        assert!(error.contains("at byte 6; --frames"), "{error}");
        assert_eq!(items(input, 1, Framing::Frames(100)), [&input[..]]);
    }

    #[test]
    fn binary_lines_lose_only_their_line_feeds() {
        let input = b"\0\r\n\xef\xbb\xbf\xff\r\n\r";
        assert_eq!(lines(input, 1_000).join(&b'\n'), input);
    }

    #[test]
    fn all_frames_but_the_last_are_full() {
        let input: Vec<u8> = (0..=255).cycle().take(1_000).collect();
        for (size, step) in [(1, 10), (7, 3), (300, 1_000), (1_000, 13), (5_000, 1)] {
            let frames = items(&input, step, Framing::Frames(size));
            assert_eq!(frames.concat(), input);
            assert!(frames.iter().rev().skip(1).all(|frame| frame.len() == size));
            assert_eq!(frames.len(), input.len().div_ceil(size));
        }
    }

    #[test]
    fn an_endless_line_fails_before_memory_runs_out() {
        let mut batches = read(io::repeat(b'x'), Framing::Lines).expect("a thread");
        let error = batches.blocking_recv().expect("an answer").unwrap_err();
        assert!(!error.to_string().contains("--frames"), "{error}");
        assert!(advise_frames(error).to_string().contains("--frames"));
        assert!(batches.blocking_recv().is_none());
    }
}
