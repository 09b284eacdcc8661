//! The table of routes. Requests are checked against it, and `/openapi.json` is generated from it.

use {
    crate::{
        api::{functions, leases, locks, machines, maps, queues, topics},
        json::MAX_SAFE,
        openapi,
        problem::Problem,
        request::Request,
        response::Reply,
    },
    futures::future::BoxFuture,
    hyper::Method,
    mosaik::gateway::Action,
};

#[derive(Clone, Copy)]
pub(crate) enum Form {
    Text,
    Integer(u64, u64),
    OneOf(&'static [&'static str]),
    /// Text that its handler checks. The regular expression is for the document.
    Pattern(&'static str),
    /// May be given several times. The regular expression is for each.
    List(&'static str),
    Key,
    Prefix,
    Priority,
    Token,
}

pub(crate) struct Param {
    pub(crate) name: &'static str,
    pub(crate) is_header: bool,
    pub(crate) form: Form,
    pub(crate) about: &'static str,
}

const fn query(name: &'static str, form: Form, about: &'static str) -> Param {
    Param {
        name,
        is_header: false,
        form,
        about,
    }
}

const fn header(name: &'static str, form: Form, about: &'static str) -> Param {
    Param {
        is_header: true,
        ..query(name, form, about)
    }
}

const DAY_MS: u64 = 86_400_000;
const MAX_DELAY_MS: u64 = 366 * DAY_MS;
const POSITION: Form = Form::Pattern("^([0-9a-f]{16}-[0-9]{1,19}-[0-9]{1,15})?$");
const START: Form = Form::Pattern("^(first|now|[0-9]{1,19}|[0-9a-f]{16}-[0-9]{1,19}-[0-9]{1,15})$");

/// The parts of a path that its [other form](Route::query_path) takes as parameters.
const SEGMENTS: [&Param; 3] = [
    &query("name", Form::Text, "The object's name."),
    &query("key", Form::Key, "The key of the entry or job."),
    &query("group", Form::Text, "The consumer group."),
];

pub(crate) const PREFIX: Param = query(
    "prefix",
    Form::Prefix,
    "Only the keys that begin with this text.",
);
pub(crate) const AFTER: Param = query("after", Form::Key, "The `next` of the previous page.");
pub(crate) const LIMIT: Param = query(
    "limit",
    Form::Integer(1, 1_000),
    "The size of a page, which also ends at about 1 MiB. Default: 100.",
);
pub(crate) const TTL: Param = query(
    "ttl_ms",
    Form::Integer(1, MAX_SAFE),
    "The entry's time to live.",
);
pub(crate) const SINCE: Param = query(
    "from",
    POSITION,
    "The id of the last event that was received.",
);
pub(crate) const FROM: Param = query(
    "from",
    START,
    "`first`, `now`, an offset, an event's id or a page's `next`. Default: `first` for pages, and `now` for events.",
);
pub(crate) const GROUP_START: Param = query(
    "from",
    Form::OneOf(&["first", "now"]),
    "Where a new consumer group starts. Default: `first`.",
);
pub(crate) const ITEM_KEY: Param =
    query("key", Form::Text, "The ordering key, of up to 255 bytes.");
pub(crate) const ITEM_HEADER: Param = query(
    "header",
    Form::List("^[!-9;<>-~]+:"),
    "A header of the item, as `NAME:VALUE`.",
);
pub(crate) const LOCK_KEY: Param =
    query("key", Form::Text, "Chooses one lock of a set of `Locks`.");
pub(crate) const SHARD_KEY: Param = query(
    "key",
    Form::Text,
    "Chooses the shard that owns this key. Needed only if the machine has shards, and gives the command or query no key itself.",
);
pub(crate) const HISTORY_FROM: Param = query(
    "from",
    START,
    "`first`, `now`, an index, or a page's `next`. Default: `first`.",
);
pub(crate) const HISTORY_TIME: Param = query(
    "from_ms",
    Form::Integer(0, MAX_SAFE),
    "Starts at this time, in Unix milliseconds, unless there is `from`.",
);
pub(crate) const SHARD: Param = query(
    "shard",
    Form::Integer(0, 255),
    "Chooses the shard with this number. Needed if the machine has shards, unless there is `key`.",
);
pub(crate) const SENDER: Param = query("sender", Form::Text, "Only the commands of this service.");
pub(crate) const NAMED: Param = query(
    "named",
    Form::Text,
    "Only the commands that are this variant.",
);
pub(crate) const FOLLOW: Param = query(
    "follow",
    Form::OneOf(&["true", "false"]),
    "Whether a request at the end waits up to 2 s for a new entry. Default: `false`.",
);
pub(crate) const DELAY: Param = query(
    "delay_ms",
    Form::Integer(0, MAX_DELAY_MS),
    "How long workers do not get the job.",
);
pub(crate) const PRIORITY: Param = query(
    "priority",
    Form::Priority,
    "The lowest is claimed first. Default: 0.",
);
pub(crate) const LEASE: Param = query(
    "lease_ms",
    Form::Integer(1_000, DAY_MS),
    "How long the lease and each renewal last. Default: 30000.",
);
pub(crate) const WAIT: Param = query(
    "wait_ms",
    Form::Integer(0, 60_000),
    "How long to wait for a job or the lock. Default: 0.",
);
pub(crate) const MAX_ATTEMPTS: Param = query(
    "max_attempts",
    Form::Integer(1, u32::MAX as u64),
    "The attempts after which a job becomes a dead letter. Default: 10 for topics, and no limit for queues.",
);
pub(crate) const TIMEOUT: Param = query(
    "timeout_ms",
    Form::Integer(1, 600_000),
    "The call's deadline. Default: 30000.",
);
pub(crate) const REQUIRE_SERVICE: Param = query(
    "require_service",
    Form::Pattern("^[a-zA-Z0-9][a-zA-Z0-9_.@-]{0,63}(,[a-zA-Z0-9][a-zA-Z0-9_.@-]{0,63}){0,15}$"),
    "The services that may get the call, separated by commas. Default: all that the gateway admits.",
);
pub(crate) const FOR: Param = query(
    "for_ms",
    Form::Integer(1, DAY_MS),
    "Ends the stream after this time.",
);
pub(crate) const NAMES: Param = query(
    "prefix",
    Form::Text,
    "Only the objects whose names begin with this text.",
);
pub(crate) const ACCESS_TOKEN: Param = query(
    "access_token",
    Form::Token,
    "The bearer token, because `EventSource` cannot set headers. It must expire within a day.",
);

pub(crate) const IF_MATCH: Param = header(
    "If-Match",
    Form::Text,
    "Writes only if the value has this `ETag`, or with `*` if there is a value.",
);
pub(crate) const IF_NONE_MATCH: Param = header(
    "If-None-Match",
    Form::OneOf(&["*"]),
    "Writes only if the key is absent.",
);
const READ_IF_MATCH: Param = header(
    IF_MATCH.name,
    Form::Text,
    "Gives 412 unless the value has this `ETag`.",
);
const READ_IF_NONE_MATCH: Param = header(
    IF_NONE_MATCH.name,
    Form::Text,
    "Gives 304 if the value has this `ETag`.",
);
pub(crate) const FENCE: Param = header(
    "Mosaik-Fence",
    Form::Text,
    "The lease of a lock or of a queue's job. The write fails once a later holder has written.",
);
pub(crate) const IDEMPOTENCY_KEY: Param = header(
    "Idempotency-Key",
    Form::Pattern(r#"^[ \t]*("[ !#-~]+"|[!#-~]([ !#-~]*[!#-~])?)[ \t]*$"#),
    "Makes the request safe to repeat.",
);
const WRITE_ID: Param = header(
    IDEMPOTENCY_KEY.name,
    IDEMPOTENCY_KEY.form,
    "Makes the write safe to repeat.",
);
const CLAIM_ID: Param = header(
    IDEMPOTENCY_KEY.name,
    IDEMPOTENCY_KEY.form,
    "Makes a repeat return the same lease. Use a new key for each claim.",
);
pub(crate) const TRACEPARENT: Param = header(
    "traceparent",
    Form::Text,
    "The W3C trace context, which is passed on.",
);
pub(crate) const TRACESTATE: Param = header(
    "tracestate",
    Form::Text,
    "Is passed on with `traceparent`, as far as there is room.",
);
pub(crate) const BAGGAGE: Param = header(
    "baggage",
    Form::Text,
    "Becomes a header of the item, if there is room.",
);
/// Every route takes this one.
pub(crate) const TICKET: Param = header(
    "Mosaik-Ticket",
    Form::Text,
    "The caller's tickets for the object's rules, separated by commas.",
);
pub(crate) const LAST_EVENT_ID: Param = header(
    "Last-Event-ID",
    POSITION,
    "Resumes after this event, whatever `from` says.",
);
/// A write that does not know one of these is refused.
pub(crate) const HEADERS: [&Param; 5] = [
    &IF_MATCH,
    &IF_NONE_MATCH,
    &FENCE,
    &IDEMPOTENCY_KEY,
    &LAST_EVENT_ID,
];

/// The schema of a body. `openapi` fills in the object's types.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    Value,
    Entries,
    Items,
    Offset,
    TopicJob,
    QueueJob,
    Lock,
    Answer,
    Outcome,
    Query,
    Version,
    History,
    Lease,
    Failure,
    Rejection,
    Renewal,
    Document,
    MapEvents,
    TopicEvents,
}

type Handler = for<'r> fn(&'r Request) -> BoxFuture<'r, Result<Reply, Problem>>;

pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    /// The path that takes the names as query parameters, which proxies leave alone.
    pub(crate) query_path: Option<&'static str>,
    pub(crate) operation: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) params: &'static [Param],
    pub(crate) body: Option<Body>,
    /// The body with the status 200, and the meaning of 204.
    pub(crate) success: (Option<Body>, Option<&'static str>),
    pub(crate) handler: Handler,
}

impl Route {
    /// Returns the parameters that replace the path's names, in their order.
    pub(crate) fn segments(&self) -> impl Iterator<Item = &'static Param> + Clone {
        let names = self
            .path
            .split('/')
            .filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
        names.flat_map(|name| SEGMENTS.into_iter().filter(move |it| it.name == name))
    }

    pub(crate) fn takes(&self, param: &Param) -> bool {
        self.params.iter().any(|it| it.name == param.name)
    }

    pub(crate) const fn is_stream(&self) -> bool {
        matches!(self.success.0, Some(Body::MapEvents | Body::TopicEvents))
    }

    /// A function or a query without arguments takes `null`, which a caller should not have to send.
    pub(crate) fn may_lack_body(&self) -> bool {
        self.success.0 == Some(Body::Answer)
    }

    pub(crate) fn is_read(&self) -> bool {
        self.method == Method::GET || self.body == Some(Body::Query)
    }
}

macro_rules! routes {
    ($($method:ident $path:literal $(or $query_path:literal)?: $operation:literal $summary:literal
        [$($param:ident),*] $body:expr => $success:expr, $handler:expr;)*) => {
        &[$(Route {
            method: Method::$method,
            path: $path,
            query_path: <[&str]>::first(&[$($query_path)?]).copied(),
            operation: $operation,
            summary: $summary,
            params: &[$($param),*],
            body: $body,
            success: $success,
            handler: |request| Box::pin($handler(request)),
        }),*]
    };
}

const fn json(body: Body) -> (Option<Body>, Option<&'static str>) {
    (Some(body), None)
}

const DONE: (Option<Body>, Option<&str>) = (
    None,
    Some("A majority of the servers has stored the change."),
);
const NO_JOB: Option<&str> = Some("There is no job.");

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/maps/{name}/entries" or "/map/entries": "listEntries" "Lists a page of entries, in the order of their keys."
        [PREFIX, AFTER, LIMIT] None => json(Body::Entries), maps::list;
    GET "/maps/{name}/entries/{key}" or "/map/entry": "getEntry" "Returns a value, with its `ETag`."
        [READ_IF_MATCH, READ_IF_NONE_MATCH] None => json(Body::Value), maps::get;
    PUT "/maps/{name}/entries/{key}" or "/map/entry": "putEntry" "Sets a value, and creates the map if necessary."
        [TTL, IF_MATCH, IF_NONE_MATCH, FENCE, WRITE_ID] Some(Body::Value) => DONE, maps::put;
    DELETE "/maps/{name}/entries/{key}" or "/map/entry": "deleteEntry" "Removes an entry."
        [IF_MATCH, FENCE, WRITE_ID] None => DONE, maps::delete;
    GET "/maps/{name}/events" or "/map/events": "watchMap" "Sends the content, and then every change."
        [PREFIX, SINCE, FOR, ACCESS_TOKEN, LAST_EVENT_ID] None => json(Body::MapEvents), maps::events;

    POST "/topics/{name}/items" or "/topic/items": "publish" "Publishes an item, and creates the topic if necessary. `traceparent` and `Mosaik-Header-NAME` become its headers."
        [ITEM_KEY, ITEM_HEADER, DELAY, IDEMPOTENCY_KEY, TRACEPARENT, TRACESTATE, BAGGAGE] Some(Body::Value) => json(Body::Offset), topics::publish;
    GET "/topics/{name}/items" or "/topic/items": "listItems" "Lists a page of items."
        [FROM, ITEM_KEY, LIMIT] None => json(Body::Items), topics::list;
    GET "/topics/{name}/events" or "/topic/events": "followTopic" "Sends every item."
        [FROM, ITEM_KEY, FOR, ACCESS_TOKEN, LAST_EVENT_ID] None => json(Body::TopicEvents), topics::events;
    POST "/topics/{name}/groups/{group}/claims" or "/topic/claims": "claimItem" "Leases an item of a consumer group, and creates both if necessary."
        [LEASE, WAIT, MAX_ATTEMPTS, GROUP_START, CLAIM_ID] None => (Some(Body::TopicJob), NO_JOB), topics::claim;

    PUT "/queues/{name}/jobs/{key}" or "/queue/job": "putJob" "Adds or replaces a job, and creates the queue if necessary. A delayed job replaces none."
        [PRIORITY, DELAY, IF_NONE_MATCH, WRITE_ID] Some(Body::Value) => DONE, queues::put;
    GET "/queues/{name}/jobs/{key}" or "/queue/job": "getJob" "Returns the value of an unfinished job."
        [] None => json(Body::Value), queues::get;
    DELETE "/queues/{name}/jobs/{key}" or "/queue/job": "deleteJob" "Removes a job."
        [WRITE_ID] None => DONE, queues::delete;
    POST "/queues/{name}/claims" or "/queue/claims": "claimJob" "Leases the free job with the lowest priority."
        [LEASE, WAIT, MAX_ATTEMPTS, CLAIM_ID] None => (Some(Body::QueueJob), NO_JOB), queues::claim;

    POST "/locks/{name}/claims" or "/lock/claims": "acquireLock" "Acquires a lock."
        [LOCK_KEY, LEASE, WAIT, CLAIM_ID] None => json(Body::Lock), locks::claim;

    POST "/leases/renew": "renew" "Starts the lease of a job or a lock anew."
        [WRITE_ID] Some(Body::Lease) => json(Body::Renewal), |it| leases::settle(it, Action::Renew);
    POST "/leases/done": "done" "Completes a job."
        [WRITE_ID] Some(Body::Lease) => DONE, |it| leases::settle(it, Action::Done);
    POST "/leases/retry": "retry" "Fails an attempt. The job returns after `delay_ms`, or after a backoff."
        [WRITE_ID] Some(Body::Failure) => DONE, |it| leases::settle(it, Action::Retry(None, None));
    POST "/leases/release": "release" "Releases a lock, or hands a job back without counting the attempt."
        [WRITE_ID] Some(Body::Lease) => DONE, |it| leases::settle(it, Action::Release);
    POST "/leases/reject": "reject" "Makes a job a dead letter."
        [WRITE_ID] Some(Body::Rejection) => DONE, |it| leases::settle(it, Action::Reject(String::new()));

    POST "/functions/{name}/calls" or "/function/calls": "call" "Calls a function."
        [TIMEOUT, REQUIRE_SERVICE, IDEMPOTENCY_KEY, TRACEPARENT, TRACESTATE] Some(Body::Value) => json(Body::Answer), functions::call;

    GET "/machines/{name}" or "/machine": "getMachine" "Returns a machine's active version, with its types as text."
        [SHARD_KEY] None => json(Body::Version), machines::describe;
    POST "/machines/{name}/commands" or "/machine/commands": "execute" "Executes a command, and returns its outcome."
        [SHARD_KEY, IDEMPOTENCY_KEY] Some(Body::Value) => json(Body::Outcome), machines::execute;
    POST "/machines/{name}/queries" or "/machine/queries": "query" "Answers a query."
        [SHARD_KEY] Some(Body::Query) => json(Body::Answer), machines::query;
    GET "/machines/{name}/history" or "/machine/history": "readHistory" "Returns a page of the commands that one shard has applied."
        [SHARD_KEY, SHARD, HISTORY_FROM, HISTORY_TIME, SENDER, NAMED, FOLLOW] None => json(Body::History), machines::history;

    GET "/openapi.json": "describe" "Describes the routes, and the caller's objects with their types."
        [NAMES] None => json(Body::Document), openapi::document;
};
