//! Names of types that stay the same when the library's code moves.
//!
//! Default ids of streams and functions are hashes of type names, and so are the stored ids of
//! collections whose types have no shape. A type's name includes the path of its module.

use std::borrow::Cow;

/// The modules with serializable types that have moved: the present path, and the path in the names.
///
/// Each row names one module and not a whole crate, because a program's own crate may have a name
/// such as `mosaik_node`.
#[rustfmt::skip]
const MOVED: &[(&str, &str)] = &[
    ("mosaik_collections::claims::detached", "mosaik::collections::claims::detached"),
    ("mosaik_collections::token", "mosaik::collections::token"),
    ("mosaik_collections::types::lock", "mosaik::collections::types::lock"),
    ("mosaik_groups::consensus", "mosaik::groups::consensus"),
    ("mosaik_groups::cursor", "mosaik::groups::cursor"),
    ("mosaik_groups::index", "mosaik::groups::index"),
    ("mosaik_groups::machine", "mosaik::groups::machine"),
    ("mosaik_groups::query", "mosaik::groups::query"),
    ("mosaik_groups::sync::replay::message", "mosaik::groups::sync::replay::message"),
    ("mosaik_messaging::functions::handler::keys", "mosaik::functions::handler::keys"),
    ("mosaik_messaging::functions::trace", "mosaik::functions::trace"),
    ("mosaik_node::cluster::keeper::level", "mosaik::network::keepers::server::level"),
    ("mosaik_node::cluster::operator", "mosaik::network::keepers::operator"),
    ("mosaik_node::control::backup", "mosaik::network::control::backup"),
    ("mosaik_node::control::kept", "mosaik::network::control::kept"),
    ("mosaik_node::control::overview", "mosaik::network::control::overview"),
    ("mosaik_node::control::settings", "mosaik::network::control::settings"),
    ("mosaik_peers::credentials::certificate", "mosaik::credentials::certificate"),
    ("mosaik_peers::discovery::config", "mosaik::discovery::config"),
    ("mosaik_peers::peer::entry", "mosaik::discovery::entry"),
    ("mosaik_peers::peer::signed", "mosaik::discovery::signed"),
    ("mosaik_peers::peer::ticket", "mosaik::tickets::ticket"),
    ("mosaik_peers::peer::version", "mosaik::discovery::version"),
    ("mosaik_peers::tickets::expiration", "mosaik::tickets::expiration"),
    ("mosaik_peers::tickets::group_key", "mosaik::groups::key"),
    ("mosaik_peers::util::inspection::plan", "mosaik::util::inspection::plan"),
    ("mosaik_peers::util::inspection::report", "mosaik::util::inspection::report"),
    ("mosaik_server::admin::grants", "mosaik::keepers::admin::grants"),
    ("mosaik_server::object", "mosaik::keepers::admin::object"),
    ("mosaik_tee::tdx::ticket", "mosaik::tee::tdx::ticket"),
    ("mosaik_tee::zones::manifest", "mosaik::zones::manifest"),
    ("mosaik_tee::zones::orders", "mosaik::zones::orders"),
    ("mosaik_tee::zones::owner_key", "mosaik::zones::owner_key"),
    ("mosaik_tee::zones::register", "mosaik::zones::register"),
    ("mosaik_topics::client::detached", "mosaik::topics::client::detached"),
    ("mosaik_topics::client::item", "mosaik::topics::client::item"),
    ("mosaik_topics::config", "mosaik::topics::config"),
    ("mosaik_topics::error", "mosaik::topics::error"),
];

/// Returns [`type_name`](core::any::type_name), with the released paths of the library's types.
///
/// Paths in type arguments are replaced too, as in `Vec<Ticket>`. Use this function wherever the
/// name of a type is hashed, stored or sent.
pub fn stable_type_name<T: ?Sized>() -> Cow<'static, str> {
    with_released_paths(core::any::type_name::<T>())
}

fn with_released_paths(name: &str) -> Cow<'_, str> {
    if !name.contains("mosaik") {
        return Cow::Borrowed(name);
    }
    let ends_path = |letter: char| !letter.is_alphanumeric() && !"_:".contains(letter);
    let released = name.split_inclusive(ends_path).flat_map(|path| {
        let (module, _) = path.rsplit_once("::").unwrap_or_default();
        match MOVED.iter().find(|(present, _)| *present == module) {
            Some((present, released)) => [released, &path[present.len()..]],
            None => ["", path],
        }
    });
    Cow::Owned(released.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_module_is_replaced_wherever_a_type_can_stand() {
        for (present, released) in MOVED {
            for form in ["@::T", "a::Vec<@::T>", "(@::A, &[@::B; 3])", "@::T<@::U>"] {
                let name = form.replace('@', present);
                assert_eq!(with_released_paths(&name), form.replace('@', released));
            }
        }
    }

    #[test]
    fn similar_paths_of_programs_are_kept() {
        for (present, _) in MOVED {
            let (package, _) = present.split_once("::").unwrap();
            let own = format!("{package}::Größe");
            for form in ["my_@::T", "shop::@::T", "@s::T", "@::inner::T", &own] {
                let name = form.replace('@', present);
                assert_eq!(with_released_paths(&name), name);
            }
        }
    }
}
