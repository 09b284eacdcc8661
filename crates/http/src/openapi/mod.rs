//! `/openapi.json`. The document has every route once for any name, and again for each of the caller's objects, with its types.

mod operations;
mod schemas;

use {
    crate::{
        api::{functions, machines::Machine, maps, queues, topics},
        caller::Context,
        objects::{self, Shapes},
        problem::{Kind, Problem},
        request::{ESCAPE, Request},
        response::Reply,
        routes::{ACCESS_TOKEN, NAMES, REQUIRE_SERVICE, ROUTES},
        services::Services,
    },
    futures::{StreamExt, TryStreamExt, future::BoxFuture, stream},
    mosaik::{
        Digest,
        dynamic::{Node, Shape},
        keepers::{Object, Selection},
    },
    operations::Types,
    percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode},
    schemas::Side,
    serde_json::{Map, Value, json},
    std::{collections::BTreeSet, sync::Arc},
    tokio::sync::Semaphore,
};

const MAX_OBJECTS: usize = 500;
const CONCURRENT_LOOKUPS: usize = 8;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// A document takes far more memory than its text, so only a few are built at a time.
static TURNS: Semaphore = Semaphore::const_new(2);

const ABOUT: &str = "Maps, topics, queues, locks, functions and machines of a mosaik network. \
    Proxies may alter the names in a path, so prefer the routes that take them as parameters, as in `/map/entry?name=invoices/open&key=17`. \
    In a path, percent-encode names and keys, and put `;` before one that is empty, `.` or `..`.";

#[derive(Default)]
struct Described {
    /// The first segment of the object's routes.
    root: &'static str,
    name: String,
    key: Option<Arc<Shape>>,
    priority: Option<Shape>,
    value: Option<Arc<Shape>>,
    answer: Option<Arc<Shape>>,
    error: Option<Arc<Shape>>,
    outcome: Option<Arc<Shape>>,
    query: Option<Arc<Shape>>,
}

fn root(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "map" => "maps",
        "queue" => "queues",
        "topic" => "topics",
        "lock" | "locks" => "locks",
        _ => return None,
    })
}

/// Describes the one in use among objects with one name and kind.
async fn stored(context: &Context, namesakes: &[Object]) -> Result<Described, Problem> {
    let object = objects::pick(namesakes)?.expect("a chunk is not empty");
    let name = object.name.as_str();
    let shapes = match object.kind.as_str() {
        "map" => {
            maps::client(context, name, objects::choice_of(context, object).await?)?
                .shapes()
                .await?
        }
        "queue" => {
            queues::client(context, name, objects::choice_of(context, object).await?)?
                .shapes()
                .await?
        }
        "topic" => (None, topics::topic(context, name)?.shapes().await?),
        _ => (None, Vec::new()),
    };
    let Shapes { mut key, values } = shapes.into();
    Ok(Described {
        root: root(&object.kind).unwrap_or_default(),
        name: name.to_owned(),
        key: key.pop(),
        priority: object
            .type_name
            .split(',')
            .next()
            .and_then(|it| it.parse().ok()),
        value: values.into_iter().next(),
        ..Described::default()
    })
}

async fn machine(context: &Context, name: &str) -> Result<Described, Problem> {
    let types = Machine::open(context, name).await?.known();
    Ok(Described {
        root: "machines",
        name: name.to_owned(),
        value: Some(Arc::clone(types.command())),
        outcome: Some(Arc::clone(types.outcome())),
        query: Some(Arc::clone(types.query())),
        answer: Some(Arc::clone(types.answer())),
        ..Described::default()
    })
}

/// Describes a function, or the machine that it serves.
async fn function(context: &Context, id: Digest) -> Result<Described, Problem> {
    // A handler that has just stopped is still in the catalog.
    let function = functions::open(context, id, &Services::of_gateway(context))
        .await
        .map_err(|it| Kind::NotFound.because(it.detail))?;
    if let Some(name) = function.name.strip_prefix(mosaik::gateway::MACHINE_PREFIX) {
        return machine(context, name).await;
    }
    let function = function.callable()?;
    Ok(Described {
        root: "functions",
        name: function.name,
        value: function.shapes.request,
        answer: function.shapes.response,
        error: function.shapes.error,
        ..Described::default()
    })
}

async fn describe_all(context: &Context, prefix: &str) -> Result<Vec<Described>, Problem> {
    let mut listed = objects::cluster(context)
        .list(Selection::all())
        .await?
        .objects;
    listed.retain(|it| it.name.starts_with(prefix) && root(&it.kind).is_some());
    let mut lookups: Vec<BoxFuture<'_, _>> = Vec::new();
    for namesakes in listed.chunk_by(|one, next| (&one.name, &one.kind) == (&next.name, &next.kind))
    {
        lookups.push(Box::pin(stored(context, namesakes)));
    }
    if lookups.len() > MAX_OBJECTS {
        return Err(Kind::Conflict.because(format_args!(
            "a document can describe {MAX_OBJECTS} objects, and the caller has {}; choose some with ?prefix=",
            lookups.len()
        )));
    }
    for id in functions::offered(context, &Services::of_gateway(context))
        .into_iter()
        .take(MAX_OBJECTS)
    {
        lookups.push(Box::pin(function(context, id)));
    }
    // An object that the API refuses to this caller is left out, but one that is merely unavailable must not be.
    let usable = stream::iter(lookups)
        .buffered(CONCURRENT_LOOKUPS)
        .filter(|it| {
            let is_left_out = match it {
                Ok(it) => !it.name.starts_with(prefix),
                Err(problem) => {
                    matches!(problem.kind, Kind::Denied | Kind::NotFound | Kind::Conflict)
                }
            };
            core::future::ready(!is_left_out)
        });
    let mut all: Vec<_> = usable.try_collect().await?;
    all.sort_by(|a, b| (a.root, &a.name).cmp(&(b.root, &b.name)));
    all.dedup_by(|a, b| (a.root, &a.name) == (b.root, &b.name));
    Ok(all)
}

impl Described {
    /// Returns a name for generated code, such as `MapsPriceList`, that is not `taken` yet.
    fn identifier(&self, taken: &mut BTreeSet<String>) -> String {
        let words = [self.root]
            .into_iter()
            .chain(self.name.split(|it: char| !it.is_ascii_alphanumeric()));
        let words = words.filter_map(|word| word.split_at_checked(1));
        let plain: String = words
            .flat_map(|(first, rest)| [first.to_ascii_uppercase(), rest.to_owned()])
            .collect();
        if taken.insert(plain.to_ascii_lowercase()) {
            return plain;
        }
        format!(
            "{plain}_{}",
            &Digest::hash(self.name.as_bytes()).to_string()[..12]
        )
    }

    fn types(&self, identifier: &str, components: &mut Map<String, Value>) -> Types {
        let mut schema = |shape: &Option<Arc<Shape>>, side, role: &str| {
            schemas::of(
                shape.as_deref(),
                side,
                &format!("{identifier}.{role}"),
                components,
            )
        };
        let integer = |shape: &Shape| match shape.nodes()[0] {
            Node::Number(kind) => schemas::integer(kind),
            _ => None,
        };
        let key = schema(&self.key, Side::Request, "Key");
        let has_integer_keys = self.key.as_deref().and_then(integer).is_some();
        let priority = self.priority.as_ref().and_then(integer);
        let any_priority = json!({ "type": "integer", "minimum": i64::MIN, "maximum": i64::MAX });
        let stored = if self.value.as_deref().is_some_and(schemas::has_sides) {
            "StoredValue"
        } else {
            "Value"
        };
        Types {
            key_text: if has_integer_keys || key["type"] == "string" {
                key.clone()
            } else {
                json!({ "type": "string" })
            },
            has_text_keys: self
                .key
                .as_ref()
                .is_some_and(|it| it.nodes()[0] == Node::Text),
            priority: priority.unwrap_or(any_priority),
            key,
            value: schema(&self.value, Side::Request, "Value"),
            stored: schema(&self.value, Side::Response, stored),
            answer: schema(&self.answer, Side::Response, "Answer"),
            error: schema(&self.error, Side::Response, "Error"),
            outcome: schema(&self.outcome, Side::Response, "Outcome"),
            query: schema(&self.query, Side::Request, "Query"),
        }
    }

    fn segment(&self) -> String {
        match utf8_percent_encode(&self.name, RESERVED).to_string() {
            dots if dots.trim_matches('.').is_empty() => format!("{ESCAPE}{dots}"),
            encoded => encoded,
        }
    }
}

fn build(objects: &[Described], needs_tokens: bool) -> Value {
    let ((mut components, responses), mut paths, mut taken) =
        (operations::common(), json!({}), BTreeSet::new());
    let mut any = Described::default().types("", &mut components);
    any.has_text_keys = true;
    for route in ROUTES {
        for path in route.query_path.into_iter().chain([route.path]) {
            let operation = any.operation(route, path, "", &mut components);
            paths[path][route.method.as_str().to_ascii_lowercase()] = operation;
        }
    }
    for object in objects {
        let (identifier, start) = (object.identifier(&mut taken), format!("/{}/", object.root));
        let types = object.types(&identifier, &mut components);
        for route in ROUTES.iter().filter(|it| it.path.starts_with(&start)) {
            let path = route.path.replace("{name}", &object.segment());
            let operation = types.operation(route, &path, &identifier, &mut components);
            paths[path][route.method.as_str().to_ascii_lowercase()] = operation;
        }
    }
    // Without credentials, a gateway recognizes no service, and refuses the parameter.
    if !needs_tokens {
        for (_, item) in paths.as_object_mut().into_iter().flatten() {
            if let Some(Value::Array(parameters)) = item.pointer_mut("/post/parameters") {
                parameters.retain(|parameter| parameter["name"] != REQUIRE_SERVICE.name);
            }
        }
    }
    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": "mosaik", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "paths": paths,
        "components": { "schemas": components, "responses": responses },
    });
    if needs_tokens {
        let in_url = json!({ "type": "apiKey", "in": "query", "name": ACCESS_TOKEN.name, "description": ACCESS_TOKEN.about });
        for (_, item) in document["paths"]
            .as_object_mut()
            .into_iter()
            .flatten()
            .filter(|it| it.0.ends_with("/events"))
        {
            item["get"]["security"] = json!([{ "token": [] }, { "tokenInUrl": [] }]);
        }
        let scheme = json!({ "type": "http", "scheme": "bearer", "description": "A token from `mosaik credentials token`." });
        document["components"]["securitySchemes"] =
            json!({ "token": scheme, "tokenInUrl": in_url });
        document["security"] = json!([{ "token": [] }]);
    }
    document
}

pub(crate) async fn document(request: &Request) -> Result<Reply, Problem> {
    let (context, prefix) = (
        &request.context,
        request.params.get(&NAMES).unwrap_or_default(),
    );
    context.caller.count_lookup()?;
    let _turn = TURNS.acquire().await;
    let (objects, needs_tokens) = (
        describe_all(context, prefix).await?,
        context.shared.has_credentials,
    );
    let built =
        tokio::task::spawn_blocking(move || build(&objects, needs_tokens).to_string()).await;
    Ok(Reply::Json(
        built.map_err(|why| Kind::Unavailable.because(why))?,
    ))
}
