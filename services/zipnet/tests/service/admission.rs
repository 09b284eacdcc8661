//! Attestation and revocation in the configuration file.

use {
    crate::tool::Tool,
    mosaik::tdx::{MeasurementsCriteria, Tdx},
    testkit::Process,
    zipnet::{Config, DatumType, Role, Untyped},
};

fn says(process: &Process, text: &str) {
    process.wait_said(text, |line| line.contains(text).then_some(()));
}

#[test]
fn the_file_requires_the_same_attestation_as_a_program_and_has_no_gaps() {
    let tool = Tool::new();
    let [mrtd, rtmr1, rtmr2] = ["01", "02", "03"].map(|byte| byte.repeat(48));
    let open = format!(
        "name = 'test'\ninit = '{}'\nmessage_type = 'note'\nmessage_size = 8\nretention = 3600\n\
         servers = []\naggregators = []\nclient_issuers = []\nreader_issuers = []\n\
         [window]\nround_period_ms = 1000\nmin_participants = 3\nmax_participants = 64\n\
         fold_deadline_ms = 400\nround_deadline_ms = 3000\n[network]\npreset = 'isolated'\n",
        "00".repeat(32)
    );
    let file = format!(
        "{open}[[tdx.clients]]\nname = '1.0'\nmrtd = '{mrtd}'\nrtmr0 = 'any'\n\
         rtmr1 = '{rtmr1}'\nrtmr2 = ' 0x{rtmr2} '\n"
    );
    tool.write("zipnet.toml", &file);
    let image = MeasurementsCriteria::new()
        .require_mrtd([1; 48].into())
        .require_rtmr1([2; 48].into())
        .require_rtmr2([3; 48].into());
    let policy = Tdx::new().require_generated_key().allow_variant(image);
    let datum = DatumType {
        message_type: "note".into(),
        message_size: 8,
    };
    let config = Config::new("test").require_tdx(Role::Client, policy);
    let id = Untyped::new(config, datum).deployment_id();
    says(&tool.start("aggregator"), &hex::encode(&id.as_bytes()[..5]));

    let issuers = format!("client_issuers = ['{}']", tool.run("keygen a.key").concat());
    assert!(tool.fail("cover --key a.key").contains("makes its own key"));
    for (file, cause) in [
        (file.clone(), "must run in a TDX guest"),
        (file.replace("rtmr0 = 'any'", ""), "missing field `rtmr0`"),
        (file.replace(&rtmr1, "any"), "must pin"),
        (file.replace(&mrtd, "01"), "96 hexadecimal digits"),
        (file.replace("tdx.clients", "tdx.client"), "unknown field"),
        (
            file.replace("client_issuers = []", &issuers),
            "must be empty",
        ),
        (format!("{open}[tdx]\nclients = []"), "lists no image"),
        (format!("revocations = 'list'\n{open}"), "has no effect"),
    ] {
        tool.write("zipnet.toml", file);
        let said = tool.fail("cover");
        assert!(said.contains(cause), "{said}");
    }
}

#[test]
fn a_revocation_removes_a_running_client_and_an_unusable_list_admits_nobody() {
    let tool = Tool::init("--servers 1 --gated");
    let config = tool
        .read("zipnet.toml")
        .replace("min_participants = 3", "min_participants = 2");
    // The clients keep a file without the list, which is not part of the id.
    tool.write("zipnet.toml", &config);
    tool.write(
        "listed.toml",
        config.replace("# revocations =", "revocations ="),
    );
    let [_, _, revoked] = ["a", "b", "c"].map(|user| {
        let id = tool.run(&format!("keygen {user}.key")).concat();
        tool.write(
            &format!("{user}.jwt"),
            tool.run(&format!("ticket client {id}")).concat(),
        );
        id
    });
    let server = "server -c listed.toml --key server-1.key";
    assert!(tool.fail(server).contains("revoked.txt"));
    tool.write("revoked.txt", "");
    let server = tool.start(server);
    let _aggregator = tool.start("aggregator -c listed.toml --key aggregator.key");
    let client = |user| tool.start(&format!("submit --key {user}.key --ticket {user}.jwt"));
    let [mut a, mut c] = ["a", "c"].map(client);
    assert!(c.write("before\n"));
    c.wait_lines(1);

    tool.write("revoked.txt", "peer nobody");
    says(&server, "refusing all tickets");
    let b = client("b");
    says(&b, "rejected");

    tool.write("revoked.txt", format!("\u{feff}peer {revoked} \r\n"));
    says(&server, "revocations in force: 1");
    assert!(c.write("after\n") && a.write(&"more\n".repeat(8)));
    a.wait_lines(8);
    assert_eq!(c.lines().len(), 1);
}
