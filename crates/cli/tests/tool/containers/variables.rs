//! A program that opts in reads the same variables as the tool, and no other network does.

use {
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::{
        Network,
        network::NetworkBuilder,
        tickets::{Hs256, Jwt, JwtTicketBuilder},
    },
    std::{env, fs},
    testkit::{Namespace, Process, or_skip, piped, seconds, test_command},
};

const TEST: &str = "containers::variables::only_a_program_that_opts_in_reads_the_variables";
const CHILD: &str = "MOSAIK_TEST_FROM_ENV";

#[tokio::main]
async fn program() -> Result<(), mosaik::network::Error> {
    let network = NetworkBuilder::from_env("shop")?.build().await?;
    let sockets = |node: &Network| {
        node.local()
            .addr()
            .ip_addrs()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };
    assert_eq!(sockets(&network), ["127.0.0.1:4433", "127.0.0.9:5000"]);
    assert_eq!(network.discovery().seeds().len(), 2);
    assert_eq!(network.discovery().me().location(), "eu/paris".parse().ok());
    for other in [
        Network::new("other").await?,
        network.derive("inner").build().await?,
    ] {
        assert!(
            sockets(&other)
                .iter()
                .all(|it| !sockets(&network).contains(it))
        );
        assert!(
            other.discovery().seeds().is_empty()
                && other.discovery().me().tickets_of(Jwt::CLASS).count() == 0
        );
        assert_ne!(other.local().id(), network.local().id());
    }
    eprintln!("running as {}", network.local().id());
    let mut catalog = network.discovery().catalog_watch();
    loop {
        let me = network.discovery().me();
        let tokens: Vec<_> = me
            .tickets_of(Jwt::CLASS)
            .map(|it| String::from_utf8_lossy(it.data()))
            .collect();
        eprintln!("presenting [{}]", tokens.join(" "));
        catalog.changed().await.unwrap();
    }
}

#[test]
fn only_a_program_that_opts_in_reads_the_variables() {
    if env::var_os(CHILD).is_some() {
        return program().unwrap_or_else(|error| panic!("{error}"));
    }
    let Some(host) = or_skip("network namespaces", Namespace::hub()) else {
        return;
    };
    host.ip("link set lo up\n").unwrap();
    let shell = Shell(Place::new());
    let start = |settings: &[(&str, &str)]| {
        let mut command = test_command(Some(host.enter()), TEST);
        command
            .current_dir(shell.0.file(""))
            .env(CHILD, "1")
            .env("MOSAIK_PRESET", "isolated");
        Process::start(piped(&mut command).envs(settings.iter().copied()))
    };
    let id = shell
        .output("id --create --identity-file node.id")
        .remove(0);
    let issue = |key: u8| {
        let ticket = JwtTicketBuilder::new(Hs256::new([key; 32])).build(&id.parse().unwrap());
        let token = String::from_utf8_lossy(ticket.data()).into_owned();
        fs::write(shell.0.file("node.jwt"), format!("\u{feff}{token}\r\n")).unwrap();
        format!("presenting [{token}]")
    };
    let first = issue(1);
    let program = start(&[
        ("MOSAIK_PEERS", "localhost:4433, 127.0.0.1:4434,\r"),
        ("MOSAIK_PORT", " 4433\r"),
        ("MOSAIK_EXTERNAL_ADDRESS", "127.0.0.9:5000"),
        ("MOSAIK_DATA_DIR", "data\r"),
        ("MOSAIK_ROLE", "Keeper:1"),
        ("MOSAIK_IDENTITY", ""),
        ("MOSAIK_LOCATION", "EU/Paris\r"),
        ("MOSAIK_IDENTITY_FILE", "node.id"),
        ("MOSAIK_TICKET_FILE", "node.jwt"),
    ]);
    says(&program, &format!("running as {id}"));
    says(&program, &first);
    says(&program, &issue(2));
    assert!(shell.0.file("data").is_dir());

    for setting in [
        ("MOSAIK_PEERS", "servers"),
        ("MOSAIK_PORT", "70000"),
        ("MOSAIK_EXTERNAL_ADDRESS", "0.0.0.0:1"),
        ("MOSAIK_ROLE", "keeper"),
        ("MOSAIK_IDENTITY", "${IDENTITY}"),
        ("MOSAIK_DATA_DIR", "'data'"),
        ("MOSAIK_LOCATION", "eu,us"),
        ("MOSAIK_IDENTITY_FILE", "node.jwt"),
        ("MOSAIK_TICKET_FILE", "node.id"),
        ("MOSAIK_REQUIRE_NETWORK_TICKET", "keys=office.jwks"),
    ] {
        let mut program = start(&[setting]);
        assert!(!program.wait(seconds(60)).success());
        says(&program, &format!("{}: ", setting.0));
    }

    // A server refuses the backups that it would not make, and a client ignores them.
    for variable in [
        "MOSAIK_BACKUP_TO",
        "MOSAIK_BACKUP_PUBLIC_KEY",
        "MOSAIK_BACKUP_UNENCRYPTED",
        "MOSAIK_BACKUP_PLATFORM_CREDENTIALS",
    ] {
        let mut server = start(&[
            ("MOSAIK_ROLE", "server:1"),
            ("MOSAIK_DATA_DIR", "unused"),
            (variable, "1"),
        ]);
        assert!(!server.wait(seconds(60)).success());
        let refusal = says(&server, &format!("{variable}: "));
        assert!(refusal.contains("mosaik_cli::Program"), "{refusal}");
    }
    drop(program);
    let client = start(&[
        ("MOSAIK_PEERS", "localhost:4433,127.0.0.1:4434"),
        ("MOSAIK_PORT", "4433"),
        ("MOSAIK_EXTERNAL_ADDRESS", "127.0.0.9:5000"),
        ("MOSAIK_LOCATION", "eu/paris"),
        ("MOSAIK_ROLE", "client"),
        ("MOSAIK_BACKUP_TO", "backups"),
    ]);
    says(&client, "running as ");
}
