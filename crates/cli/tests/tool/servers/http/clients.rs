//! Tests the document with the programs in `tests/clients`: schemathesis, a generated TypeScript client, and Chromium.

use {
    super::{
        Api, Order, Shop, gateway, order, protocol::certificate, proxies, server, single, succeeds,
    },
    crate::{
        dashboard::browser,
        map::{Shell, says},
        servers::wait_kept,
        tool::Place,
    },
    mosaik::{collections::PriorityQueue, topics::Topic},
    std::{
        collections::BTreeSet,
        fs,
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
    testkit::{Process, or_skip, piped, programs::find, seconds, until, without_proxies},
};

/// Returns a file of `tests/clients`, or the command that installs it.
fn installed(file: &str) -> Result<PathBuf, String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/clients")
        .join(file);
    path.exists()
        .then_some(path)
        .ok_or_else(|| "run `.ci/run clients`".to_owned())
}

fn start(shell: &Shell, command: &mut Command) -> Process {
    Process::start(
        piped(without_proxies(command.current_dir(shell.0.file("")))).stdin(Stdio::piped()),
    )
}

#[track_caller]
fn finish(mut process: Process) {
    assert!(
        process.wait(seconds(280)).success(),
        "{}\n{}",
        process.lines().join("\n"),
        process.said().join("\n")
    );
}

#[test]
fn schemathesis_finds_no_fault() {
    let Some(program) = or_skip("schemathesis", installed(".venv/bin/schemathesis")) else {
        return;
    };
    let (shell, server, api) = single();
    let _shop = Shop::start(&server);
    api.wait_for_function("orders");
    let mut command = Command::new(program);
    command
        .arg("--config-file")
        .arg(installed("schemathesis.toml").unwrap());
    // The fuzzer's names fill the servers, so the document is fetched only once.
    fs::write(
        shell.0.file("openapi.json"),
        api.ask("GET /openapi.json").ok().to_string(),
    )
    .unwrap();
    finish(start(
        &shell,
        command.args([
            "run",
            "openapi.json",
            "--url",
            &format!("http://{}", api.address),
        ]),
    ));
    assert!(!server.said().concat().contains("panicked"));
}

fn gateway_at(shell: &Shell, address: &str, origin: &str) -> (Process, Api) {
    let gateway = shell.start(&format!(
        "gateway -n shop --http {address} --http-origin {origin}"
    ));
    let api = Api::of(&gateway);
    (gateway, api)
}

// Guarantees: W1
#[test]
fn a_generated_client_and_a_page_miss_nothing_while_a_gateway_and_a_server_are_killed() {
    const COUNT: u64 = 60;
    /// Every id is beyond JavaScript's numbers.
    const FIRST: u64 = u64::MAX - COUNT;
    let programs = || Ok::<_, String>((find("node")?, browser()?, installed("node_modules")?));
    let Some((node, browser, modules)) = or_skip("Node.js, TypeScript and Chromium", programs())
    else {
        return;
    };
    let shell = Shell(Place::keyed());
    let (mut servers, apis): (Vec<_>, Vec<_>) = ["a", "b", "c"]
        .into_iter()
        .map(|name| server(&shell, name, 3, ""))
        .unzip();
    wait_kept(&shell, &servers, 1);
    let Shop {
        runtime, network, ..
    } = &Shop::start(&servers[2]);
    apis[0].wait_for_function("orders");

    // The client is generated and compiled outside the checkout.
    fs::write(
        shell.0.file("openapi.json"),
        apis[0].ask("GET /openapi.json").ok().to_string(),
    )
    .unwrap();
    std::os::unix::fs::symlink(&modules, shell.0.file("node_modules")).unwrap();
    for file in ["package.json", "tsconfig.json", "worker.ts", "page.ts"] {
        fs::copy(installed(file).unwrap(), shell.0.file(file)).unwrap();
    }
    let run = |arguments: &[&str]| start(&shell, Command::new(&node).args(arguments));
    finish(run(&[
        "node_modules/openapi-typescript/bin/cli.js",
        "openapi.json",
        "--output",
        // `skipLibCheck` would leave out a file named `api.d.ts`.
        "api.ts",
    ]));
    finish(run(&["node_modules/typescript/bin/tsc", "--strict"]));

    let mut page = run(&["page.js", browser.to_str().unwrap()]);
    let origin = page.wait_lines(1).remove(0);
    let (mut gateway, api) = gateway_at(&shell, "127.0.0.1:0", &origin);
    page.write(&format!("http://{}\n", api.address));
    let urls = [&api, &apis[0], &apis[1], &apis[2]].map(|it| format!("http://{}", it.address));
    let worker = run(&["worker.js", &urls.join(",")]);

    let mut successor = None;
    for ids in [0..20, 20..40, 40..COUNT] {
        for id in ids.clone().map(|it| FIRST + it) {
            until("the order is stored", || {
                runtime.block_on(async {
                    let published = Topic::<Order>::new(network, "orders")
                        .publisher()
                        .publish(order(id))
                        .id(id.to_string())
                        .await;
                    let queue = PriorityQueue::<u8, u64, Order>::client(network, "orders");
                    published.is_ok() && queue.insert(0, id, order(id)).await.is_ok()
                })
            });
        }
        // The worker is in the middle of its jobs, and the page has seen some.
        page.wait_lines(ids.start as usize + 4);
        worker.wait_lines(2 * ids.start as usize + 4);
        match ids.start {
            0 => {
                gateway.kill();
                successor = Some(gateway_at(&shell, &api.address, &origin));
            }
            20 => servers[0].kill(),
            _ => {}
        }
    }
    let ids: Vec<_> = [0]
        .into_iter()
        .chain(FIRST..u64::MAX)
        .map(|it| it.to_string())
        .collect();
    assert_eq!(page.wait_lines(1 + ids.len())[1..], ids);
    let mut expected: BTreeSet<_> = ids
        .iter()
        .flat_map(|id| ["topic", "queue"].map(|kind| format!("{kind} {id}")))
        .collect();
    expected.remove("queue 0");
    let worked = worker.written_within(seconds(120), |lines| {
        (BTreeSet::from_iter(lines.to_vec()) == expected).then_some(())
    });
    assert!(worked.is_some(), "{:?} {:?}", worker.lines(), worker.said());
    until("every job is acknowledged", || {
        let queue = async {
            PriorityQueue::<u8, u64, Order>::client(network, "orders")
                .is_empty()
                .await
        };
        let pending =
            shell.output("topic pending -n shop --role client orders --group billing --json");
        succeeds(runtime, queue) && pending.is_empty()
    });
    page.close_input();
    finish(page);
    drop(successor);
}

// Guarantees: W1
#[test]
fn the_manuals_page_misses_nothing_behind_nginx_and_http2_carries_many_streams() {
    let programs = || {
        Ok::<_, String>((
            find("node")?,
            browser()?,
            installed("node_modules")?,
            find("nginx")?,
        ))
    };
    let Some((node, browser, modules, _)) =
        or_skip("Node.js, TypeScript, Chromium and nginx", programs())
    else {
        return;
    };
    let (shell, _server, direct) = single();
    std::os::unix::fs::symlink(&modules, shell.0.file("node_modules")).unwrap();
    for file in ["package.json", "page.ts"] {
        fs::copy(installed(file).unwrap(), shell.0.file(file)).unwrap();
    }
    let run = |arguments: &[&str]| start(&shell, Command::new(&node).args(arguments));
    // The other test checks the types.
    finish(run(&[
        "node_modules/typescript/bin/tsc",
        "--noCheck",
        "--noResolve",
        "--target",
        "es2023",
        "--module",
        "nodenext",
        "page.ts",
    ]));
    let mut page = run(&["page.js", browser.to_str().unwrap()]);
    let origin = page.wait_lines(1).remove(0);
    let evaluate = |page: &mut Process, file: &str, script: &str| {
        fs::write(shell.0.file(file), script).unwrap();
        page.write(&format!("{file}\n"));
    };
    let publish = |values: core::ops::Range<u8>| {
        for value in values {
            direct.send("POST /topic/items?name=orders", value).ok();
        }
    };

    let (mut first, api) = gateway_at(&shell, "127.0.0.1:0", &origin);
    let (nginx, proxy) = proxies::nginx(&shell, &proxies::careless(), [&api; 2]);
    publish(0..3);
    evaluate(
        &mut page,
        "follow.js",
        &proxies::manual("js").replace("127.0.0.1:8080", &proxy.address),
    );
    page.wait_lines(1 + 3);
    first.kill();
    publish(3..6);
    // The page gets a 502, after which an `EventSource` does not reconnect.
    says(&nginx, "connect() failed");
    let _second = gateway_at(&shell, &api.address, &origin);
    page.wait_lines(1 + 6);
    publish(6..9);
    assert_eq!(
        page.wait_lines(1 + 9)[1..],
        ["0", "1", "2", "3", "4", "5", "6", "7", "8"]
    );

    certificate(&shell);
    let (_third, secure) = gateway(
        &shell,
        &format!("--http-origin {origin} --http-cert cert --http-key key"),
    );
    let script = r#"(async () => {
        const open = (nth) => new Promise((resolve) =>
            new EventSource(`https://@/topic/events?name=orders&key=${nth}`).addEventListener("ready", resolve));
        await Promise.all(Array.from({ length: 20 }, (_, nth) => open(nth)));
        const entry = "https://@/map/entry?name=large&key=k";
        await fetch(entry, { method: "PUT", body: JSON.stringify("x".repeat(900000)) });
        const [head, whole] = await Promise.all([fetch(entry, { method: "HEAD" }), fetch(entry)]);
        console.log(head.headers.get("content-length"), (await whole.json()).length);
    })()"#;
    evaluate(&mut page, "many.js", &script.replace('@', &secure.address));
    assert_eq!(page.wait_lines(1 + 10)[10], "900002 900000");
    page.close_input();
    finish(page);
}
