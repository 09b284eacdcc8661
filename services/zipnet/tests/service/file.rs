//! Programs take their configuration from the operator's file.

use {
    crate::tool::Tool,
    mosaik::{UniqueId, futures::StreamExt},
    testkit::future::within,
    zipnet::{ConfigFile, DecodeError, Role, ShuffleDatum},
};

#[derive(Debug, PartialEq)]
struct Raw(Vec<u8>);

impl ShuffleDatum for Raw {
    const TYPE_TAG: UniqueId = mosaik::unique_id!("zipnet.text");
    const WIRE_SIZE: usize = 240;

    fn encode(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(bytes.to_vec()))
    }
}

#[test]
fn a_file_keeps_its_fingerprint_unless_a_setting_changes() {
    for tool in ["", "--gated"].map(Tool::init) {
        let (published, text) = (tool.run("fingerprint").remove(0), tool.read("zipnet.toml"));
        let read = |name| ConfigFile::read(tool.path(name)).unwrap();
        let file = read("zipnet.toml");
        ConfigFile::new(file.deployment(), "another \"network\"")
            .unwrap()
            .write(tool.path("new.toml"))
            .unwrap();
        assert!(file.write(tool.path("new.toml")).is_err());
        tool.write(
            "saved.toml",
            format!("\u{feff}{}", text.replace('\n', "\r\n")),
        );
        for name in ["new.toml", "saved.toml"] {
            read(name)
                .verify(&format!(" 0x{}\r\n", published.to_uppercase()))
                .unwrap();
        }
        tool.write("other.toml", text.replace("= 150", "= 151"));
        for (given, cause) in [
            (&*published, "another deployment"),
            (&published[..8], "malformed"),
            ("", "malformed"),
        ] {
            let why = read("other.toml").verify(given).unwrap_err().to_string();
            assert!(why.contains(cause), "{why}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_binds_to_the_tools_servers_and_reads_its_own_message() {
    let tool = Tool::init("");
    let _servers = [1, 2, 3].map(|it| tool.start(&format!("server --key server-{it}.key")));
    let _others = ["aggregator --key aggregator.key", "cover", "cover"].map(|it| tool.start(it));
    tool.run("submit ready");
    let file = ConfigFile::read(tool.path("zipnet.toml")).unwrap();
    let network = file.join(Role::Client).await.unwrap();
    for (from, to) in [("zipnet.text", "acme.tx"), ("size = 240", "size = 100")] {
        tool.write("other.toml", tool.read("zipnet.toml").replace(from, to));
        let other = ConfigFile::read(tool.path("other.toml")).unwrap();
        let why = zipnet::bind::<Raw>(&network, other.config())
            .await
            .unwrap_err();
        assert!(why.to_string().contains("`message_type`"), "{why}");
    }
    let mut zipnet = zipnet::bind::<Raw>(&network, file.config()).await.unwrap();
    let receipt = within("the round", zipnet.submitter.publish(Raw(vec![7; 240])))
        .await
        .unwrap();
    within("the message and its receipt", async {
        while zipnet.reader.next().await.unwrap() != Raw(vec![7; 240]) {}
        while zipnet.receipts.next().await.unwrap().round != receipt.round {}
    })
    .await;
}
