//! A threshold signer: the group signs a payment once two of three officers have approved it.
//!
//! A receipt is a threshold signature on a command's result. So the machine returns the payment
//! as a result only when it may be signed, and the bank needs nothing but the group's key. No
//! validator can sign alone, and none ever holds the secret key.

use {
    mosaik::{
        Network, PeerId, SecretKey, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
        network::Preset,
    },
    mosaik_bft::{Charter, Client, Machine, Receipt, ReceiptKey},
    std::{
        collections::{BTreeMap, BTreeSet},
        io,
    },
};

type Failure = Box<dyn std::error::Error>;

struct Signer {
    officers: BTreeSet<PeerId>,
    /// The officers who have approved each payment. A payment's text includes a unique number.
    approvals: BTreeMap<String, BTreeSet<PeerId>>,
}

impl StateMachine for Signer {
    /// The payment that the sender approves.
    type Command = String;
    type Query = ();
    /// The payment, once it is approved. Answers to queries have receipts too, so they are `None`.
    type QueryResult = Option<String>;
    type StateSync = LogReplaySync<Self>;

    /// The officers are configuration, so they are part of the group's id.
    fn signature(&self) -> UniqueId {
        let name = UniqueId::from("threshold-signer");
        self.officers
            .iter()
            .fold(name, |id, officer| id.derive(officer))
    }

    fn apply(&mut self, payment: String, ctx: &dyn ApplyContext) {
        self.apply_with_result(payment, ctx);
    }

    fn apply_with_result(
        &mut self,
        payment: String,
        ctx: &dyn ApplyContext,
    ) -> Option<Option<String>> {
        let officer = ctx
            .sender()
            .filter(|sender| self.officers.contains(sender))?;
        let approvals = self.approvals.entry(payment.clone()).or_default();
        approvals.insert(officer);
        Some((approvals.len() >= 2).then_some(payment))
    }

    fn query(&self, (): ()) -> Option<String> {
        None
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        postcard::to_io(&self.approvals, out).map_err(io::Error::other)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.approvals = postcard::from_bytes(&bytes).map_err(io::Error::other)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl Machine for Signer {
    fn check(payment: &String) -> bool {
        payment.len() <= 200
    }
}

/// What the bank does, without any connection to the group.
fn approved_payment(receipt: &[u8], key: &ReceiptKey) -> Result<Option<String>, Failure> {
    Ok(Receipt::<Option<String>>::verify(receipt, key)?
        .result()
        .cloned()
        .flatten())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let (name, directory) = (UniqueId::random(), tempfile::tempdir()?);
    let node = || Network::builder(name).with_preset(Preset::Local);
    let [ann, bob, cat, stranger] = [(); 4].map(|()| SecretKey::generate());
    let signer = || Signer {
        officers: [&ann, &bob, &cat].map(SecretKey::public).into(),
        approvals: BTreeMap::new(),
    };

    // In production, four organisations would each run one of these.
    let (mut validators, mut groups) = (Vec::new(), Vec::new());
    for index in 0..4 {
        validators.push(
            node()
                .with_data_dir(directory.path().join(index.to_string()))
                .build()
                .await?,
        );
    }
    let ids = validators.iter().map(|validator| validator.local().id());
    let charter = Charter::new("payments", ids, signer().signature())?;
    for validator in &validators {
        groups.push(mosaik_bft::join(validator, &charter, signer()).await?);
    }

    let payment = "no. 17: pay 500 to the baker";
    for (who, key, expected) in [
        ("Ann", &ann, None),
        ("a stranger", &stranger, None),
        ("Cat", &cat, Some(payment)),
    ] {
        let network = node().with_secret_key(key.clone()).build().await?;
        let client = Client::<Signer>::connect(&network, &charter).await?;
        let receipt = client.execute(payment.to_owned()).await?.to_bytes();
        let approved = approved_payment(&receipt, client.group_key())?;
        println!(
            "{who} approves, and the bank reads {approved:?} in {} bytes",
            receipt.len()
        );
        assert_eq!(approved.as_deref(), expected);
    }
    for group in groups {
        group.close().await;
    }
    Ok(())
}

#[test]
fn the_bank_pays_only_after_two_officers() {
    main().unwrap();
}
