//! Server-sent events. A [`Source`] reads a map or a topic from any [`Position`], and a caller's readers that are at the
//! same place share one `feed` of it.
//!
//! A browser gives up on any status but 200. So trouble that may pass is an event, and the stream goes on.

mod feed;
mod position;

use {
    crate::{
        caller::Context,
        json::{self, object},
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::FOR,
    },
    bytes::Bytes,
    core::{ops::Range, time::Duration},
    feed::Cursor,
    futures::{
        StreamExt,
        future::BoxFuture,
        stream::{self, BoxStream},
    },
    mosaik::{Digest, dynamic::Value},
    std::sync::Arc,
    tokio::time::{Instant, sleep, timeout_at},
};
pub(crate) use {feed::Feeds, position::Position};

/// Keeps proxies from closing a quiet stream, and shows a client that the gateway is alive.
const HEARTBEAT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How soon a browser reconnects. Each gets another time, so that a gateway's readers do not return at once.
const RECONNECT_MS: Range<u16> = 500..2_500;

fn preamble() -> String {
    let random = Digest::random();
    let random = u16::from_le_bytes([random.as_bytes()[0], random.as_bytes()[1]]);
    let Range { start, end } = RECONNECT_MS;
    format!("retry: {}\n\n", start + random % (end - start))
}

/// Returns the whole stream of a reader that the gateway cannot take now. A browser then reconnects, and keeps its id.
pub(crate) fn refusal(problem: &Problem) -> Bytes {
    (preamble() + &Event::problem(Move::Stay, problem).text).into()
}

async fn start(source: &dyn Source, context: &Context) -> Result<Option<Position>, Problem> {
    let _turn = context.caller.share.turn_to_start().await;
    source.start(context).await
}

pub(crate) type Starting<'a> = BoxFuture<'a, Result<Option<Position>, Problem>>;
pub(crate) type Opening<'a> =
    BoxFuture<'a, Result<BoxStream<'static, Result<Event, Problem>>, Problem>>;

pub(crate) trait Source: Send + Sync {
    /// Sources with equal keys have the same events.
    fn key(&self) -> [&str; 3];

    /// Checks that the caller can use the object, and returns where its reader starts.
    fn start<'a>(&'a self, context: &'a Context) -> Starting<'a>;

    /// Notes that `problem` delays the start. Returns an id for a reader that would otherwise miss events by reconnecting.
    fn postpone(&self, _problem: &Problem) -> Option<Position> {
        None
    }

    /// Returns the events after `from`. The first comes at once, even if it is [quiet](Event::quiet).
    fn open<'a>(&'a self, context: &'a Context, from: Option<Position>) -> Opening<'a>;
}

/// What an event does to its reader's position.
#[derive(Clone, Copy)]
enum Move {
    Stay,
    To(Position),
    /// A reader that disconnects now has to start again.
    Forget,
}

impl Move {
    const fn apply(self, position: Option<Position>) -> Option<Position> {
        match self {
            Self::Stay => position,
            Self::To(next) => Some(next),
            Self::Forget => None,
        }
    }
}

pub(crate) struct Event {
    step: Move,
    text: String,
}

impl Event {
    fn new(step: Move, name: &str, data: &str) -> Self {
        let id = match step {
            Move::Stay => String::new(),
            Move::To(position) => format!("id: {position}\n"),
            Move::Forget => "id:\n".to_owned(),
        };
        // The JSON has no line breaks, so no value can begin an event of its own.
        let text = ["event: ", name, "\n", &id, "data: ", data, "\n\n"].concat();
        Self { step, text }
    }

    pub(crate) fn at(position: Position, name: &str, data: Value) -> Self {
        Self::new(Move::To(position), name, &json::write(data))
    }

    pub(crate) fn note(name: &str, data: Value) -> Self {
        Self::new(Move::Stay, name, &json::write(data))
    }

    pub(crate) fn restart(name: &str, data: Value) -> Self {
        Self::new(Move::Forget, name, &json::write(data))
    }

    /// Tells the feed that the servers answer, and readers nothing.
    pub(crate) const fn quiet() -> Self {
        Self {
            step: Move::Stay,
            text: String::new(),
        }
    }

    fn ready(position: Option<Position>) -> Self {
        match position {
            Some(position) => Self::at(position, "ready", object([])),
            None => Self::note("ready", object([])),
        }
    }

    fn problem(step: Move, problem: &Problem) -> Self {
        Self::new(step, "problem", &problem.to_json())
    }
}

struct Reader {
    context: Context,
    source: Arc<dyn Source>,
    /// `None` until the source has told where to start.
    cursor: Option<Cursor>,
    /// The problem that this reader was last told of, unless its feed has told it.
    trouble: Option<Problem>,
    has_ended: bool,
    check_at: Instant,
}

impl Reader {
    fn note_start(&mut self, started: Result<Option<Position>, Problem>) -> Option<Bytes> {
        match started {
            Ok(position) => {
                (self.cursor, self.trouble) = (Some(Cursor::new(position)), None);
                Some(Event::ready(position).text.into())
            }
            Err(problem) => self.note_problem(problem),
        }
    }

    fn note_problem(&mut self, problem: Problem) -> Option<Bytes> {
        self.context.forget_if_outdated(&problem);
        self.has_ended = !problem.kind.may_pass();
        let id = match self.cursor {
            None => self.source.postpone(&problem),
            Some(_) => None,
        };
        let event = Event::problem(id.map_or(Move::Stay, Move::To), &problem);
        let before = self.trouble.replace(problem).map(|it| it.kind);
        (before != self.trouble.as_ref().map(|it| it.kind)).then(|| event.text.into())
    }

    /// Returns the next bytes, if there is news. Cancel safe.
    async fn advance(&mut self) -> Option<Bytes> {
        if self.trouble.is_some() {
            sleep(RETRY_DELAY).await;
        }
        let Some(cursor) = &mut self.cursor else {
            let started = start(&*self.source, &self.context).await;
            return self.note_start(started);
        };
        if let Err(problem) = cursor.attach(&self.context, &self.source) {
            return self.note_problem(problem);
        }
        if self.trouble.take().is_some() {
            return Some(Event::ready(None).text.into());
        }
        let read = cursor.read().await;
        self.has_ended = cursor.has_ended();
        read
    }

    async fn next(&mut self) -> Option<Bytes> {
        while !self.has_ended {
            if Instant::now() >= self.check_at {
                self.check_at = Instant::now() + HEARTBEAT;
                return match self.context.caller.check() {
                    Ok(()) => Some(Bytes::from_static(b":\n\n")),
                    Err(problem) => self.note_problem(problem),
                };
            }
            // A start may take as long as a heartbeat, and so must not be cut short by one.
            let limit = if self.cursor.is_some() {
                self.check_at
            } else {
                self.check_at + 2 * HEARTBEAT
            };
            if let Ok(Some(bytes)) = timeout_at(limit, self.advance()).await {
                return Some(bytes);
            }
        }
        None
    }
}

pub(crate) async fn follow(request: &Request, source: Arc<dyn Source>) -> Result<Reply, Problem> {
    let context = &request.context;
    let duration = request.params.millis(&FOR).unwrap_or(Duration::MAX);
    let (begun, mut deadline) = (Instant::now(), Box::pin(sleep(duration)));
    let starting = async {
        match start(&*source, context).await {
            Err(problem) if context.forget_if_outdated(&problem) => start(&*source, context).await,
            started => started,
        }
    };
    // Even a short stream should have its status.
    let started = timeout_at(
        begun + duration.clamp(HEARTBEAT / 5, 2 * HEARTBEAT),
        starting,
    )
    .await;
    let started =
        started.unwrap_or_else(|_| Err(Kind::Unavailable.because("no server has answered yet")));
    if let Some(problem) = started.as_ref().err().filter(|it| !it.kind.may_pass()) {
        return Err(problem.clone());
    }
    let mut reader = Reader {
        context: Context::new(&context.shared, &context.caller),
        source,
        cursor: None,
        trouble: None,
        has_ended: false,
        check_at: Instant::now() + HEARTBEAT,
    };
    let first = [Some(preamble().into()), reader.note_start(started)];
    let events = stream::unfold(reader, |mut reader| async move {
        Some((reader.next().await?, reader))
    });
    let stopping = context.shared.stopping.clone();
    let end = async move { stopping.run_until_cancelled(&mut deadline).await };
    let all = stream::iter(first.into_iter().flatten()).chain(events.take_until(end));
    Ok(Reply::Events(all.boxed()))
}
