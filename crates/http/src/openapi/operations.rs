//! Describes one route, for any object or with the types of a particular one.

use {
    super::schemas::{self, Side, reference},
    crate::{
        api::leases,
        problem::{KINDS, MEDIA_TYPE, TYPE_PREFIX},
        routes::{Body, Form, IF_NONE_MATCH, Param, Route, TICKET},
    },
    serde_json::{Map, Value, json},
};

/// The schemas of an object's types.
pub(super) struct Types {
    pub(super) key: Value,
    /// The schema of a key in a URL.
    pub(super) key_text: Value,
    pub(super) has_text_keys: bool,
    pub(super) priority: Value,
    /// A value, an item, a command, or a function's argument.
    pub(super) value: Value,
    /// The same in a response.
    pub(super) stored: Value,
    pub(super) answer: Value,
    pub(super) error: Value,
    pub(super) outcome: Value,
    pub(super) query: Value,
}

/// Returns the schema of an object. Names that end in `?` are optional.
fn record<'n>(members: impl IntoIterator<Item = (&'n str, Value)>) -> Value {
    let (mut properties, mut required) = (Map::new(), Vec::new());
    for (name, schema) in members {
        required.extend((!name.ends_with('?')).then_some(name));
        properties.insert(name.trim_end_matches('?').to_owned(), schema);
    }
    json!({ "type": "object", "properties": properties, "required": required })
}

fn simple(kind: &str) -> Value {
    json!({ "type": kind })
}

fn list(of: &Value) -> Value {
    json!({ "type": "array", "items": of })
}

/// Returns the components that are the same for every object.
pub(super) fn common() -> (Map<String, Value>, Map<String, Value>) {
    let mut all = schemas::common();
    let types: Vec<_> = KINDS
        .iter()
        .map(|(_, name, _)| format!("{TYPE_PREFIX}{name}"))
        .collect();
    let has_run = "Whether the request has taken effect, or null if that is unknown. After false, it is safe to repeat.";
    let problem = record([
        ("type", json!({ "type": "string", "enum": types })),
        ("title", simple("string")),
        ("status", simple("integer")),
        ("detail", simple("string")),
        (
            "has_run",
            json!({ "type": ["boolean", "null"], "description": has_run }),
        ),
        (
            "field?",
            json!({ "type": "string", "description": "The path to the part that does not fit." }),
        ),
        (
            "error?",
            json!({ "description": "The error that a function has returned." }),
        ),
    ]);
    let missed = "The number of removed items, or null if the topic has been restored or replaced.";
    let gap = [
        (
            "missed",
            json!({ "type": ["integer", "null"], "description": missed }),
        ),
        ("next_offset", simple("integer")),
    ];
    let origin = [
        ("group", simple("string")),
        ("offset", simple("integer")),
        ("attempts", simple("integer")),
        ("reason", simple("string")),
    ];
    all.extend([
        ("Problem".to_owned(), problem),
        ("Gap".to_owned(), record(gap)),
        (
            "Unreadable".to_owned(),
            record([("offset", simple("integer")), ("reason", simple("string"))]),
        ),
        ("DeadLetter".to_owned(), record(origin)),
    ]);
    for (body, name) in [
        (Body::Lease, "Lease"),
        (Body::Failure, "Failure"),
        (Body::Rejection, "Rejection"),
    ] {
        schemas::of(Some(&leases::shape(body)), Side::Request, name, &mut all);
    }
    let responses = KINDS.chunk_by(|one, next| one.0 == next.0).map(|kinds| {
        let titles: Vec<_> = kinds
            .iter()
            .map(|(_, name, title)| format!("`{name}`: {title}."))
            .collect();
        (
            format!("Problem{}", kinds[0].0),
            problem_response(&titles.join(" "), &reference("Problem")),
        )
    });
    (all, responses.collect())
}

fn problem_response(description: &str, schema: &Value) -> Value {
    json!({ "description": description, "content": { MEDIA_TYPE: { "schema": schema } } })
}

/// Returns the schema of one event, whose data is one of the `kinds` in the component `name`.
fn stream(name: &str, kinds: &Value) -> Value {
    let events = kinds["properties"].as_object().into_iter().flatten().map(|(kind, _)| {
        let content = reference(&format!("{name}/properties/{kind}"));
        let data = json!({ "type": "string", "contentMediaType": "application/json", "contentSchema": content });
        record([("event", json!({ "const": kind })), ("id?", simple("string")), ("data", data)])
    });
    json!({ "oneOf": events.collect::<Vec<_>>() })
}

impl Types {
    fn item(&self) -> Vec<(&'static str, Value)> {
        vec![
            ("offset", simple("integer")),
            ("time_ms", simple("integer")),
            ("key", simple("string")),
            (
                "headers",
                json!({ "type": "object", "additionalProperties": simple("string") }),
            ),
            ("due_ms?", simple("integer")),
            ("dead_letter?", reference("DeadLetter")),
            ("value", self.stored.clone()),
        ]
    }

    fn entries(&self) -> (&'static str, Value) {
        (
            "entries",
            list(&record([
                ("key", self.key.clone()),
                ("value", self.stored.clone()),
            ])),
        )
    }

    fn body(&self, body: Body) -> Value {
        let (key, value) = (("key", self.key.clone()), ("value", self.stored.clone()));
        let (attempt, expiry) = (
            ("attempt", simple("integer")),
            ("expires_in_ms", simple("integer")),
        );
        let fence = (
            "fence",
            json!({ "type": "string", "description": "A number that grows with each holder." }),
        );
        let lease = [("lease", simple("string")), expiry.clone()];
        match body {
            Body::Value => value.1,
            Body::Answer => self.answer.clone(),
            Body::Outcome => self.outcome.clone(),
            Body::Query => self.query.clone(),
            Body::Version => {
                let shapes = ["command", "outcome", "query", "answer", "output"];
                let shapes = shapes.map(|role| (role, simple("string")));
                record([("version", simple("integer"))].into_iter().chain(shapes))
            }
            Body::History => {
                let numbers = ["shard", "index", "time_ms", "version", "from_shard?"];
                let command = numbers
                    .map(|name| (name, simple("integer")))
                    .into_iter()
                    .chain([
                        ("cause", simple("string")),
                        ("sender", json!({ "type": ["string", "null"] })),
                        // These have the types of the command's own version.
                        ("command", json!({})),
                        ("outcome?", json!({})),
                        ("skipped?", simple("string")),
                    ]);
                record([
                    ("commands", list(&record(command))),
                    ("next", simple("string")),
                    ("is_last", simple("boolean")),
                    ("shards", simple("integer")),
                    ("begins_after_ms?", simple("integer")),
                ])
            }
            Body::Entries => record([
                self.entries(),
                ("next", json!({ "type": ["string", "null"] })),
            ]),
            Body::Items => record([
                ("gap?", reference("Gap")),
                ("unreadable?", reference("Unreadable")),
                ("items", list(&record(self.item()))),
                ("next", simple("string")),
                ("is_last", simple("boolean")),
            ]),
            Body::Offset => record([
                ("offset", simple("integer")),
                ("is_repeat?", simple("boolean")),
            ]),
            Body::TopicJob => record(self.item().into_iter().chain([attempt]).chain(lease)),
            Body::QueueJob => record([key, value, attempt, fence].into_iter().chain(lease)),
            Body::Lock => record(lease.into_iter().chain([fence])),
            Body::Renewal => record([expiry]),
            Body::Lease => reference("Lease"),
            Body::Failure => reference("Failure"),
            Body::Rejection => reference("Rejection"),
            Body::Document => simple("object"),
            Body::MapEvents | Body::TopicEvents => simple("string"),
        }
    }

    /// Returns the schemas of the events' data by their names, if `body` is a stream.
    pub(super) fn events(&self, body: Body) -> Option<Value> {
        let own = match body {
            Body::TopicEvents => vec![
                ("item", record(self.item())),
                ("gap", reference("Gap")),
                ("unreadable", reference("Unreadable")),
            ],
            Body::MapEvents => {
                let op = |names: &[&str]| ("op", json!({ "type": "string", "enum": names }));
                let change = json!({ "oneOf": [
                    record([op(&["put"]), ("key", self.key.clone()), ("value", self.stored.clone())]),
                    record([op(&["delete", "expire"]), ("key", self.key.clone())]),
                    record([op(&["clear"])]),
                ] });
                vec![
                    ("reset", record([("missed", simple("boolean"))])),
                    ("entries", record([self.entries()])),
                    ("synced", simple("object")),
                    ("change", record([("changes", list(&change))])),
                ]
            }
            _ => return None,
        };
        Some(record(own.into_iter().chain([
            ("ready", simple("object")),
            ("problem", reference("Problem")),
        ])))
    }

    fn parameters(&self, route: &Route, path: &str) -> Vec<Value> {
        let names = path
            .split('/')
            .filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
        let in_path = names.map(|name| {
            let schema = if name == "key" {
                self.key_text.clone()
            } else {
                simple("string")
            };
            json!({ "name": name, "in": "path", "required": true, "schema": schema })
        });
        let in_query = route.segments().filter(|_| route.query_path == Some(path));
        let in_query = in_query.filter_map(|param| {
            let mut parameter = self.parameter(param)?;
            parameter["required"] = true.into();
            parameter["example"] = match param.name {
                "name" => "invoices/open",
                "key" => "2026/17",
                _ => "billing",
            }
            .into();
            Some(parameter)
        });
        let others = route
            .params
            .iter()
            .chain([&TICKET])
            .filter_map(|it| self.parameter(it));
        in_path.chain(in_query).chain(others).collect()
    }

    fn parameter(&self, param: &Param) -> Option<Value> {
        let matching = |pattern| json!({ "type": "string", "pattern": pattern });
        let schema = match param.form {
            Form::Prefix if !self.has_text_keys => return None,
            Form::Text | Form::Prefix => simple("string"),
            Form::Key => self.key_text.clone(),
            // This one is a security scheme.
            Form::Token => return None,
            Form::Integer(min, max) => json!({ "type": "integer", "minimum": min, "maximum": max }),
            Form::OneOf(words) => json!({ "type": "string", "enum": words }),
            Form::Pattern(pattern) => matching(pattern),
            Form::List(pattern) => list(&matching(pattern)),
            Form::Priority => self.priority.clone(),
        };
        let place = if param.is_header { "header" } else { "query" };
        Some(
            json!({ "name": param.name, "in": place, "description": param.about, "schema": schema }),
        )
    }

    /// `suffix` tells the object's operations and components from those of others.
    pub(super) fn operation(
        &self,
        route: &Route,
        path: &str,
        suffix: &str,
        components: &mut Map<String, Value>,
    ) -> Value {
        let json = |body| json!({ "application/json": { "schema": self.body(body) } });
        let mut responses: Map<_, _> = KINDS
            .iter()
            .map(|(status, ..)| {
                (
                    status.to_string(),
                    json!({ "$ref": format!("#/components/responses/Problem{status}") }),
                )
            })
            .collect();
        if let Some(body) = route.success.0 {
            let response = match self.events(body) {
                Some(events) => {
                    let name = format!(
                        "{}Events{suffix}",
                        if body == Body::MapEvents {
                            "Map"
                        } else {
                            "Topic"
                        }
                    );
                    let about = format!(
                        "Server-sent events. The schema `{name}` has the data of each kind."
                    );
                    let schema = stream(&name, &events);
                    components.insert(name, events);
                    json!({ "description": about, "content": { "text/event-stream": { "schema": schema } } })
                }
                None => json!({ "description": "The result.", "content": json(body) }),
            };
            responses.insert("200".to_owned(), response);
        }
        responses.extend(
            route
                .success
                .1
                .map(|it| ("204".to_owned(), json!({ "description": it }))),
        );
        if route.is_read() && route.takes(&IF_NONE_MATCH) {
            responses.insert(
                "304".to_owned(),
                json!({ "description": "The value still has this `ETag`." }),
            );
        }
        if self.error != json!({}) {
            let schema = json!({ "allOf": [reference("Problem"), record([("error?", self.error.clone())])] });
            responses.insert(
                "422".to_owned(),
                problem_response(
                    "The argument does not fit, or the function has returned an error.",
                    &schema,
                ),
            );
        }
        let form = if route.query_path == Some(path) {
            "ByQuery"
        } else {
            ""
        };
        let mut operation = json!({
            "operationId": format!("{}{suffix}{form}", route.operation),
            "summary": route.summary,
            "parameters": self.parameters(route, path),
            "responses": responses,
        });
        if let Some(body) = route.body {
            let schema = if body == Body::Value {
                self.value.clone()
            } else {
                self.body(body)
            };
            let is_required =
                !route.may_lack_body() || schema != json!({}) && schema != simple("null");
            operation["requestBody"] = json!({ "required": is_required, "content": { "application/json": { "schema": schema } } });
        }
        operation
    }
}
