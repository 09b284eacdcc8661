//! [`Chain`]: a process of `near-intents chain`, and calls that change and inspect it.

use {
    crate::{
        account::{self, Account, NEAR, USDC},
        http,
        nodes::{Nodes, until},
    },
    data_encoding::BASE64,
    near_intents_core::{Hash, Salt},
    serde_json::{Value, json},
    std::collections::HashMap,
    testkit::TempDir,
};

pub(crate) const SALT: Salt = Salt([0x25, 0x28, 0x12, 0xb3]);
pub(crate) const ACCESS_KEYS: usize = 32;

/// Signs one intent with the chain's first salt.
pub(crate) fn sign(account: &Account, intent: Value) -> Value {
    account.sign(account::nonce(SALT), &[intent])
}

pub(crate) struct Chain {
    pub(crate) address: String,
    _nodes: Nodes,
    directory: TempDir,
}

impl Chain {
    /// Starts a chain on which `accounts` have funds and keys, and relayers have access keys.
    pub(crate) fn start(accounts: &[Account]) -> Self {
        let directory = TempDir::new("chain");
        let mut arguments = vec!["chain".to_owned(), format!("--salt={SALT}")];
        arguments.extend(["--listen=127.0.0.1:0", "--block-ms=50", "--fee=1"].map(String::from));
        for Account { id, wallet } in accounts {
            arguments.push(format!("--fund={id}"));
            arguments.push(format!("--key={id}={}", wallet.public_key()));
        }
        arguments.extend((0..ACCESS_KEYS).map(|number| credentials(&directory, number)));
        let mut nodes = Nodes::new();
        nodes.start("chain", &arguments);
        Self {
            address: nodes.address("chain"),
            _nodes: nodes,
            directory,
        }
    }

    /// Returns the option that gives a relayer its access key.
    pub(crate) fn credentials(&self, relayer: usize) -> String {
        credentials(&self.directory, relayer)
    }

    pub(crate) fn call(&self, method: &str, params: &Value) -> Value {
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let answer = http::send(&self.address, "POST", "/", http::JSON, &body.to_string());
        let (_, mut answer) = http::parse(&answer.unwrap());
        assert_eq!(answer["error"], Value::Null, "{body}");
        answer["result"].take()
    }

    pub(crate) fn set_conditions(&self, conditions: &Value) {
        self.call("sim_conditions", conditions);
    }

    /// Calls a method that takes the account and the public key of an access key.
    fn change_payer(&self, key: usize, method: &str, field: &str, value: Value) {
        let file = self.directory.file(format!("relayer-{key}.json"));
        let mut params: Value = std::fs::read_to_string(file).unwrap().parse().unwrap();
        params[field] = value;
        self.call(method, &params);
    }

    pub(crate) fn set_gas_money(&self, key: usize, millinear: u128) {
        self.change_payer(key, "sim_set_gas_money", "amount", yocto(millinear));
    }

    /// Limits a key to one method of one contract, and to an allowance.
    pub(crate) fn limit_key(&self, key: usize, contract: &str, method: &str, millinear: u128) {
        let permission = json!({ "FunctionCall": {
            "allowance": yocto(millinear), "receiver_id": contract, "method_names": [method],
        } });
        self.change_payer(key, "sim_set_permission", "permission", permission);
    }

    /// Returns one of the totals of `sim_counts`.
    pub(crate) fn count(&self, what: &str) -> u64 {
        self.call("sim_counts", &json!({}))[what].as_u64().unwrap()
    }

    #[track_caller]
    pub(crate) fn wait_for_count(&self, what: &str, least: u64) {
        until(what, || (self.count(what) >= least).then_some(()));
    }

    pub(crate) fn set_balance(&self, account: &Account, token: &str, amount: i128) {
        let amount = amount.to_string();
        let params = json!({ "account_id": account.id, "token_id": token, "amount": amount });
        self.call("sim_set_balance", &params);
    }

    /// Returns the transaction that executed each intent, and asserts that there is only one.
    pub(crate) fn executed(&self) -> HashMap<Hash, Hash> {
        let mut executed = HashMap::new();
        for one in self.call("sim_executed", &json!({})).as_array().unwrap() {
            let hash = |name: &str| one[name].as_str().unwrap().parse().unwrap();
            let earlier = executed.insert(hash("intent_hash"), hash("tx_hash"));
            assert_eq!(earlier, None, "executed again: {one}");
        }
        executed
    }

    /// Returns an account's USDC and NEAR. This call is subject to the chain's conditions.
    pub(crate) fn balances(&self, account: &Account) -> [i128; 2] {
        let arguments = json!({ "account_id": account.id, "token_ids": [USDC, NEAR] });
        let params = json!({
            "request_type": "call_function",
            "finality": "final",
            "account_id": "intents.near",
            "method_name": "mt_batch_balance_of",
            "args_base64": BASE64.encode(arguments.to_string().as_bytes()),
        });
        let bytes = self.call("query", &params)["result"].take();
        let bytes: Vec<u8> = serde_json::from_value(bytes).unwrap();
        let amounts: [String; 2] = serde_json::from_slice(&bytes).unwrap();
        amounts.map(|amount| amount.parse().unwrap())
    }
}

fn credentials(directory: &TempDir, relayer: usize) -> String {
    let file = directory.file(format!("relayer-{relayer}.json"));
    format!("--credentials={}", file.display())
}

fn yocto(millinear: u128) -> Value {
    (millinear * 10_u128.pow(21)).to_string().into()
}
