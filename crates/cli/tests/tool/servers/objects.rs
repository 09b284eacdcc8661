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
    for line in ["export -n shop -", "import -n shop -"] {
        shell.fails(line, 2, "cannot be piped");
    }
    shell.output(&format!("drop MAP --kind map --yes --cluster {cluster}"));
    assert_eq!(list()["objects"][0]["kind"], "queue");
    shell.output("import -n shop saved");
    shell.output("purge -n shop --yes");
    assert_eq!(
        shell.output(&format!("map get {CLIENT} prices tea")),
        ["250"]
    );
    writes_with_an_id_take_effect_once(&shell);
}

fn writes_with_an_id_take_effect_once(shell: &Shell) {
    for (line, printed) in [
        ("map set counts k 1 --type u64 --id a", ""),
        ("map add counts k --id b", "2"),
        ("map rm counts k --id c", ""),
        ("queue push jobs job --id d", ""),
        ("queue push jobs job --key k --id e", ""),
    ]
    .repeat(2)
    {
        assert_eq!(
            shell.output(&format!("{line} {CLIENT}")).concat(),
            printed,
            "{line}"
        );
    }
    assert_eq!(shell.output(&format!("queue ls {CLIENT} jobs")).len(), 2);
    for (line, code, text) in [
        ("map set counts k 2 --id b", 1, "a different write"),
        ("map add counts k --id c", 1, "a different write"),
        ("map rm counts k --id a", 1, "a different write"),
        ("map add prices tea --id f", 1, "a map of integers"),
        ("map add counts k --ttl 1s --id f", 2, "cannot be used with"),
        (
            "map set counts k 1 --if-absent --id f",
            2,
            "cannot be used with",
        ),
        ("map rm counts --prefix k --id f", 2, "cannot be used with"),
        ("queue push jobs one two --id f", 2, "--id takes one job"),
    ] {
        shell.fails(&format!("{line} {CLIENT}"), code, text);
    }
}
