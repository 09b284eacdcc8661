//! Tests `mosaik ls`, `drop`, `purge`, `export` and `import`.

use {
    super::CLIENT,
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    serde_json::Value,
};

// Guarantees: R1, R3
#[test]
fn a_server_without_a_role_lists_exports_drops_and_imports_its_objects() {
    let shell = Shell(Place::new());
    let server = shell.start("server -n shop --data-dir a");
    says(&server, "the server is ready");
    shell.output(&format!("map set {CLIENT} prices tea 250"));
    shell.output(&format!("queue push {CLIENT} prices job"));
    let list =
        || serde_json::from_str::<Value>(&shell.output("ls -n shop --json").concat()).unwrap();
    let listing = list();
    let (map, cluster) = (&listing["objects"][0], listing["cluster"].as_str().unwrap());
    for (field, value) in [
        ("name", "prices"),
        ("kind", "map"),
        ("type", "text to anything"),
        ("state", "in use"),
    ] {
        assert_eq!(map[field], value, "{listing}");
    }
    assert_eq!(map["entries"], 1);
    assert!(
        map["bytes"].is_u64() && map["last_used_ms"].is_u64(),
        "{map}"
    );

    for (line, code, text) in [
        ("drop MAP --kind map", 2, "pass --yes"),
        ("purge -n shop", 2, "pass --yes"),
        ("drop MAP --yes", 2, "--kind"),
        ("drop -n shop stock --yes", 1, "has no object"),
        (
            "drop MAP --kind map --yes --cluster 0123456789abcdef",
            1,
            "wrong cluster",
        ),
        ("ls -n shop --cluster shop", 2, "16 hex digits"),
    ] {
        says(&shell.feed(line, "yes\n", code), text);
    }
    shell.output("export -n shop saved prices --kind map");
    shell.fails("import -n shop saved", 1, "the name is in use");
    shell.output(&format!("drop MAP --kind map --yes --cluster {cluster}"));
    assert_eq!(list()["objects"][0]["kind"], "queue");
    shell.output("import -n shop saved");
    shell.output("purge -n shop --yes");
    assert_eq!(
        shell.output(&format!("map get {CLIENT} prices tea")),
        ["250"]
    );
}
