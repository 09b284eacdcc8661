//! Opens the collection that a name stands for. Types and rules are part of its id, so a wrong guess would open an empty one.

use {
    crate::{
        caller::Context,
        limits::SERVER_TIMEOUT,
        problem::{Kind, Problem},
    },
    mosaik::{
        CollectionConfig,
        collections::dynamic::{CollectionType, Search},
        dynamic::{Shape, Value},
        keepers::{self, Cluster, Object, ObjectState, Right, Selection},
        tickets::TicketValidator,
    },
    std::sync::Arc,
};

/// Everything but the name that opens a collection.
pub(crate) struct Choice {
    pub(crate) of: CollectionType,
    pub(crate) config: CollectionConfig,
    /// Whether nothing has been written, so that a program may still give the name other types.
    pub(crate) is_provisional: bool,
}

/// The shapes of a map's or queue's keys and values. Each list is empty if the type is unknown.
pub(crate) struct Shapes {
    pub(crate) key: Vec<Arc<Shape>>,
    pub(crate) values: Vec<Arc<Shape>>,
}

impl From<(Option<Shape>, Vec<Arc<Shape>>)> for Shapes {
    fn from((key, values): (Option<Shape>, Vec<Arc<Shape>>)) -> Self {
        Self {
            key: Vec::from_iter(key.map(Arc::new)),
            values,
        }
    }
}

/// Returns the type of a collection that a request creates.
fn untyped(kind: &str) -> CollectionType {
    let shapes = [
        Shape::of::<i64>(),
        Shape::of::<String>(),
        Shape::of::<Value>(),
    ];
    let [priority, key, value] = shapes.map(|it| it.expect("these types have shapes"));
    match kind {
        "map" => CollectionType::map(&key, &value),
        "queue" => CollectionType::queue(&priority, &key, &value),
        // Locks have no types, and their handles do not use this.
        _ => CollectionType::lock(),
    }
}

pub(crate) fn cluster(context: &Context) -> Cluster {
    Cluster::new(&context.caller.network).with_timeout(SERVER_TIMEOUT / 2)
}

/// Picks the object that programs use among those with one name and kind.
pub(crate) fn pick(all: &[Object]) -> Result<Option<&Object>, Problem> {
    let first = |state| all.iter().find(|it| it.state == state);
    if let Some(it) = first(ObjectState::Split) {
        return Err(Kind::Conflict.because(format_args!(
            "{it} is split between several types; see `mosaik ls`"
        )));
    }
    if let Some(it) = first(ObjectState::InUse) {
        return Ok(Some(it));
    }
    if let Some(it) = first(ObjectState::Unreadable) {
        return Err(Kind::Denied.because(format_args!(
            "{it} requires a secret, or a ticket that the caller lacks ({})",
            it.rules.join(", ")
        )));
    }
    if let Some(it) = first(ObjectState::Unavailable) {
        return Err(
            Kind::Unavailable.because(format_args!("{it} has no majority, or is being opened"))
        );
    }
    if let Some(it) = first(ObjectState::Incomplete).or(first(ObjectState::Migrated)) {
        return Err(Kind::Closed.because(format_args!(
            "{it} is being migrated or imported; see `mosaik ls`"
        )));
    }
    // An untyped one may be there only because a command of the tool has come before the program.
    let is_untyped = |object: &Object| {
        object.rules.is_empty() && untyped(&object.kind).types() == object.type_name
    };
    match all.iter().filter(|it| !is_untyped(it)).collect::<Vec<_>>()[..] {
        [] => Ok(all.first()),
        [typed] => Ok(Some(typed)),
        [it, ..] => Err(Kind::Conflict.because(format_args!(
            "programs have opened {it} with several types, and none has written yet; see `mosaik ls`"
        ))),
    }
}

/// Adds the validators that the servers list for `object`.
fn with_rules(context: &Context, object: &Object) -> Result<CollectionConfig, Problem> {
    let mut config = CollectionConfig::default();
    for (index, rule) in object.rules.iter().enumerate() {
        let mut known = context.shared.config.validators.iter();
        let validator =
            known.find(|validator| object.rule_has_signature(index, &validator.signature()));
        config = match validator.cloned() {
            Some(it) if object.is_writer_rule(index) => config.require_writer_ticket(it),
            Some(it) => config.require_ticket(it),
            None => {
                return Err(Kind::Denied.because(format_args!(
                    "{object} has the rule `{rule}`, which the gateway lacks; give it that rule with --validator"
                )));
            }
        };
    }
    Ok(config)
}

pub(crate) async fn choice_of(context: &Context, object: &Object) -> Result<Choice, Problem> {
    let (name, config) = (object.name.as_str(), with_rules(context, object)?);
    let search = Search::new(&context.caller.network, name, config.clone());
    let silent =
        || Kind::Unavailable.because(format_args!("no server has told the types of {object}"));
    let (of, (min, max)) = search.registered(&object.id).await.ok_or_else(silent)?;
    let config = config.with_found_voters(min, max);
    if of.group_id(name, &config) != object.id {
        return Err(Kind::Conflict.because(format_args!(
            "{object} has consensus settings of its own, with which a gateway cannot open it"
        )));
    }
    Ok(Choice {
        of,
        config,
        is_provisional: object.state != ObjectState::InUse,
    })
}

/// Returns whether a name is free of the characters that get into it by mistake.
pub(crate) fn is_plain(name: &str) -> bool {
    !name.is_empty() && name.trim() == name && !name.contains(char::is_control)
}

async fn may_work(context: &Context, name: &str) -> Result<bool, Problem> {
    let covers = |objects: &str| {
        objects
            .strip_suffix('*')
            .map_or(objects == name, |prefix| name.starts_with(prefix))
    };
    let grants = cluster(context).grants().await?.grants;
    Ok(grants
        .iter()
        .any(|it| it.right == Right::Work && covers(&it.objects)))
}

/// Looks a collection up. One that does not exist is an error, unless the request `creates` it.
pub(crate) async fn choose(
    context: &Context,
    kind: &str,
    name: &str,
    creates: bool,
) -> Result<Choice, Problem> {
    let listed = match cluster(context)
        .list(Selection::named([name]).with_kind(kind))
        .await
    {
        Err(keepers::Error::NotFound(_)) => Vec::new(),
        // The servers show a worker only a queue that exists.
        Err(keepers::Error::NotAllowed(_))
            if kind == "queue" && !creates && may_work(context, name).await? =>
        {
            Vec::new()
        }
        listing => listing?.objects,
    };
    match pick(&listed)? {
        // Any open handle registers its map, even after a restore has lost the content.
        Some(object) if kind == "map" && !creates && object.state == ObjectState::Unused => {
            Err(Kind::NotFound.because(format_args!("{object} has never been written, or a restore has lost it")))
        }
        Some(object) => choice_of(context, object).await,
        None if creates && !is_plain(name) => Err(Kind::NotFound.because(format_args!(
            "a new {kind}'s name must not be empty, or have control characters or spaces at its ends"
        ))),
        None if creates => Ok(Choice {
            of: untyped(kind),
            config: CollectionConfig::default(),
            is_provisional: true,
        }),
        None => Err(Kind::NotFound.because(format_args!("there is no {kind} {name:?}"))),
    }
}
