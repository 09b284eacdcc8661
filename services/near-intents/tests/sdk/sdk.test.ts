// Drives the service with NEAR's unmodified SDK, and checks the results on the simulated chain.
//
// The tests run concurrently, each with its own accounts and tokens. They are compiled to CommonJS,
// because Node.js cannot resolve the imports of the SDK's ES modules.

import "./guard.js";

import assert from "node:assert/strict";
import { lookup } from "node:dns/promises";
import { after, before, describe, it, type TestContext } from "node:test";
import {
  computeIntentHash,
  IntentSettlementError,
  type MultiPayload,
  RelayPublishRejectedError,
  VersionedNonceBuilder,
} from "@defuse-protocol/intents-sdk";
import { KeyPair } from "near-api-js";
import { type Balances, CONTRACT, net, type Outcome } from "./chain.js";
import { Client, swap, transfer } from "./client.js";
import { blocked } from "./guard.js";
import { SALT, Service, WINDOW_MS } from "./service.js";
import { PRICE, Solver } from "./solver.js";
import { eventually, TIMEOUT_MS } from "./wait.js";
import { passkey, tonWallet } from "./wallets.js";

const NEAR = "nep141:wrap.near";
const FUNDS = 10n ** 24n;
const AMOUNT = 10n ** 20n + 7n;
const exactIn = { exact_amount_in: `${AMOUNT}` };
/** What a user gets from a solver for `AMOUNT`. Both pay the fee on what they sell. */
const PROCEEDS = net(net(AMOUNT) * PRICE);

const service = new Service();
const aliceKey = KeyPair.fromRandom("ed25519");
const solverKey = KeyPair.fromRandom("ed25519");
let names = 0;

function newToken(): string {
  return `nep141:token-${++names}.near`;
}

/** Creates a named account, with a key that only the chain can vouch for. */
async function newClient(balances: Balances = {}): Promise<Client> {
  const [account, key] = [`account-${++names}.near`, KeyPair.fromRandom("ed25519")];
  const grant = { account_id: account, public_key: `${key.getPublicKey()}`, allowed: true };
  const { chain } = service;
  await Promise.all([chain.change("sim_set_key", grant), chain.fund(account, balances)]);
  return new Client(service, account, key);
}

/** Creates a user and a solver that can trade a new pair. The solver is not connected yet. */
async function newMarket(t: TestContext): Promise<[Client, Solver, string, string]> {
  const [sold, bought] = [newToken(), newToken()];
  const [user, maker] = await Promise.all([
    newClient({ [sold]: FUNDS }),
    newClient({ [bought]: FUNDS }),
  ]);
  const solver = new Solver(maker, sold, bought);
  t.after(() => solver.close());
  return [user, solver, sold, bought];
}

/** Waits with the SDK for a settlement, checks it against the chain, and returns its hash. */
async function settled(client: Client, intentHash: string): Promise<string> {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const { hash } = await client.sdk.waitForIntentSettlement({ intentHash, signal });
  // No waiting here: the gateway must not report a settlement before it is final.
  const executions = await service.chain.executions(intentHash);
  assert.deepEqual(
    executions.map((execution) => execution.tx_hash),
    [hash],
  );
  return hash;
}

async function expectUsed({ account }: Client, nonce: string): Promise<void> {
  await eventually(async () => {
    const isUsed = await service.chain.view("is_nonce_used", { account_id: account, nonce });
    assert(isUsed, `nonce ${nonce} of ${account} is unused`);
  });
}

/** Checks that the SDK throws its typed error with this code. */
function rejected(publishing: Promise<unknown>, code: string): Promise<void> {
  return assert.rejects(publishing, (error) => {
    assert(error instanceof RelayPublishRejectedError, `${error}`);
    assert.equal(error.code, code, error.details);
    return true;
  });
}

before(
  () =>
    service.start({
      "alice.near": `${aliceKey.getPublicKey()}`,
      "solver.near": `${solverKey.getPublicKey()}`,
    }),
  { timeout: TIMEOUT_MS },
);
after(() => service.stop());
process.on("exit", (status) => {
  if (status !== 0) console.error(service.output.join("\n"));
});

it("the guard blocks names, even that of the gateway's own address", async () => {
  await assert.rejects(fetch(`http://localhost:${new URL(service.gateway).port}/state`));
  assert.throws(() => lookup("localhost"), /blocked/);
  assert.deepEqual(blocked.splice(0), ["connect localhost", "lookup localhost"]);
});

describe("the SDK", { concurrency: true, timeout: 3 * TIMEOUT_MS }, () => {
  it("swaps with a solver, which trades again with its next nonce", async (t) => {
    const { chain } = service;
    const sold = newToken();
    await chain.fund("alice.near", { [sold]: FUNDS });
    await chain.fund("solver.near", { [NEAR]: FUNDS });
    const alice = new Client(service, "alice.near", aliceKey);
    const solver = new Solver(new Client(service, "solver.near", solverKey), sold, NEAR);
    t.after(() => solver.close());
    await solver.connect();

    const { nonce } = await alice.sdk.intentBuilder().build();
    const { salt } = VersionedNonceBuilder.decodeNonce(nonce).value as { salt: number[] };
    assert.equal(Buffer.from(salt).toString("hex"), SALT);

    const quote = await alice.quote(sold, NEAR, exactIn);
    assert.equal(BigInt(quote.amount_out), PROCEEDS);
    const intentHash = await alice.accept(quote);
    const hash = await settled(alice, intentHash);

    const lookUp = (sender: string): Promise<Outcome> =>
      chain.call("tx", { tx_hash: hash, sender_account_id: sender, wait_until: "FINAL" });
    const outcome = await eventually(() => Promise.any(service.relayers.map(lookUp)));
    assert.deepEqual(outcome.status, { SuccessValue: "" });
    assert.equal(outcome.transaction.receiver_id, CONTRACT);
    const logs = outcome.receipts_outcome.flatMap((receipt) => receipt.outcome.logs);
    const executed = logs.find((log) => log.includes('"intents_executed"'));
    assert(executed?.includes(intentHash) && executed.includes(quote.quote_hash), `${logs}`);
    await chain.expectBalances("alice.near", { [sold]: FUNDS - AMOUNT, [NEAR]: PROCEEDS });
    const left = FUNDS - net(AMOUNT) * PRICE;
    await chain.expectBalances("solver.near", { [sold]: net(AMOUNT), [NEAR]: left });
    const told = await eventually(() => {
      const status = solver.statuses.find((status) => status.quote_hash === quote.quote_hash);
      assert(status);
      return status;
    });
    assert.deepEqual([told.intent_hash, told.tx_hash], [intentHash, hash]);

    await solver.readBalances();
    const next = await alice.quote(sold, NEAR, { exact_amount_out: `${AMOUNT}` });
    await settled(alice, await alice.accept(next));
    await chain.expectBalances("alice.near", {
      [sold]: FUNDS - AMOUNT - BigInt(next.amount_in),
      [NEAR]: PROCEEDS + AMOUNT,
    });
    assert.deepEqual(solver.errors, []);
  });

  it("settles an intent that needs two quotes", async (t) => {
    const [user, first, sold, bought] = await newMarket(t);
    const other = newToken();
    const second = new Solver(await newClient({ [other]: FUNDS }), sold, other);
    t.after(() => second.close());
    await Promise.all([first.connect(), second.connect()]);
    const quotes = await Promise.all([bought, other].map((to) => user.quote(sold, to, exactIn)));
    await settled(user, await user.accept(...quotes));
    await service.chain.expectBalances(user.account, {
      [sold]: FUNDS - 2n * AMOUNT,
      [bought]: PROCEEDS,
      [other]: PROCEEDS,
    });
  });

  it("takes a quote after `min_deadline_ms` but before it expires", async (t) => {
    const [user, solver, sold, bought] = await newMarket(t);
    await solver.connect();
    const quote = await user.quote(sold, bought, { ...exactIn, min_deadline_ms: 500 });
    // The period that was asked for starts, at the latest, when the quote window closes.
    const late = Date.now() + WINDOW_MS + 500 + 1000;
    await eventually(() => assert(Date.now() > late));
    assert(Date.now() < Date.parse(quote.expiration_time));
    const hash = await settled(user, await user.accept(quote));
    const [execution] = await service.chain.executions(quote.quote_hash);
    assert.equal(execution?.tx_hash, hash);
  });

  it("is told at once that a quote is spent", async (t) => {
    const [user, solver, sold, bought] = await newMarket(t);
    await solver.connect();
    const taken = await user.quote(sold, bought, exactIn);
    const sameNonce = await user.quote(sold, bought, { exact_amount_in: `${2n * AMOUNT}` });
    await settled(user, await user.accept(taken));
    await rejected(user.accept(taken), "NONCE_USED");
    await rejected(user.accept(sameNonce), "NONCE_USED");
  });

  it("gets the solver's better price for an intent without a quote", async (t) => {
    const [user, solver, sold, bought] = await newMarket(t);
    await solver.connect();
    await settled(user, await user.send(swap({ [sold]: -AMOUNT, [bought]: PROCEEDS / 2n })));
    assert.equal(solver.requests[0]?.exact_amount_in, `${net(AMOUNT)}`);
    await service.chain.expectBalances(user.account, {
      [sold]: FUNDS - AMOUNT,
      [bought]: PROCEEDS,
    });
  });

  it("cancels a pending intent, which then never trades", async (t) => {
    const [user, solver, sold, bought] = await newMarket(t);
    const trade = swap({ [sold]: -AMOUNT, [bought]: PROCEEDS });
    const builder = user.sdk.intentBuilder().addIntent(trade);
    const { signed, payload } = await builder.buildAndSign(user.signer);
    const intentHash = await computeIntentHash(signed);
    assert.deepEqual(await user.publish(signed), [intentHash]);
    assert.equal((await user.sdk.getIntentStatus({ intentHash })).status, "PENDING");

    await user.sdk.invalidateNonces({ nonces: [payload.nonce] });
    await solver.connect();
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const waiting = user.sdk.waitForIntentSettlement({ intentHash, signal });
    await assert.rejects(waiting, IntentSettlementError);
    // The same trade with another nonce shows that the solver would have filled it.
    await settled(user, await user.send(trade));
    await expectUsed(user, payload.nonce);
    assert.deepEqual(await service.chain.executions(intentHash), []);
    await assert.rejects(user.publish(signed), RelayPublishRejectedError);
  });

  it("gets its typed errors for a missing key and an insufficient balance", async () => {
    const token = newToken();
    const user = await newClient({ [token]: AMOUNT });
    const stranger = new Client(service, user.account, KeyPair.fromRandom("ed25519"));
    await rejected(stranger.send(transfer("bob.near", token, 1n)), "PUBLIC_KEY_NOT_EXIST");
    await rejected(user.send(transfer("bob.near", token, AMOUNT + 1n)), "INSUFFICIENT_BALANCE");
  });

  it("settles a batch that spends what its first message brings", async () => {
    const token = newToken();
    const [payer, agent] = await Promise.all([newClient({ [token]: AMOUNT }), newClient()]);
    const batch = [
      await payer.sign(transfer(agent.account, token, AMOUNT)),
      await agent.sign(transfer("bob.near", token, AMOUNT)),
    ];
    const hashes = await Promise.all(batch.map((signed) => computeIntentHash(signed)));
    assert.deepEqual(await payer.publish(...batch), hashes);
    const [first, second] = await Promise.all(hashes.map((hash) => settled(payer, hash)));
    assert.equal(first, second);
    await service.chain.expectBalances("bob.near", { [token]: AMOUNT });
    // The SDK sends a call again if the response is lost.
    assert.deepEqual(await payer.publish(...batch), hashes);
  });

  it("settles nothing of a refused batch", async () => {
    const token = newToken();
    const user = await newClient({ [token]: AMOUNT });
    const covered = await user.sign(transfer("bob.near", token, AMOUNT));
    const excessive = await user.sign(transfer("bob.near", token, 1n));
    await rejected(user.publish(covered, excessive), "INSUFFICIENT_BALANCE");
    // This needs the whole balance, so it settles only if the batch has neither spent nor held any.
    await settled(user, await user.send(transfer("carol.near", token, AMOUNT)));
    assert.deepEqual(await service.chain.executions(await computeIntentHash(covered)), []);
    await service.chain.expectBalances("carol.near", { [token]: AMOUNT });
  });

  it("pays for storage and makes an authenticated call", async () => {
    const user = await newClient({ [NEAR]: FUNDS });
    const [contract_id, amount] = ["app.near", `${AMOUNT}`];
    const hashes = await Promise.all([
      user.send({
        intent: "storage_deposit",
        contract_id,
        deposit_for_account_id: "bob.near",
        amount,
      }),
      user.send({ intent: "auth_call", contract_id, msg: "hello", attached_deposit: amount }),
    ]);
    await Promise.all(hashes.map((hash) => settled(user, hash)));
    await service.chain.expectBalances(user.account, { [NEAR]: FUNDS - 2n * AMOUNT });
  });

  for (const [standard, wallet] of Object.entries({
    webauthn: passkey(),
    ton_connect: tonWallet(),
  })) {
    it(`settles a \`${standard}\` message under the hash that it computes`, async () => {
      const token = newToken();
      await service.chain.fund(wallet.account, { [token]: AMOUNT });
      const app = await newClient();
      const builder = app.sdk.intentBuilder().setSigner(wallet.account);
      const payload = await builder.addIntent(transfer(app.account, token, AMOUNT)).build();
      const signed = await wallet.sign(JSON.stringify(payload));
      assert.equal(signed.standard, standard);
      const hash = await computeIntentHash(signed);
      assert.deepEqual(await app.publish(signed), [hash]);
      await settled(app, hash);
      await service.chain.expectBalances(app.account, { [token]: AMOUNT });
    });
  }

  it("finds a settlement's arguments in a form that the contract accepts", async () => {
    const token = newToken();
    const user = await newClient({ [token]: AMOUNT });
    const intentHash = await user.send(transfer("bob.near", token, AMOUNT));
    const hash = await settled(user, intentHash);
    const get = async <T>(path: string): Promise<T> => (await fetch(service.gateway + path)).json();
    const id = await eventually(async () => {
      const state = await get<{ settlements: { id: string; detail: string }[] }>("/state");
      const settlement = state.settlements.find(({ detail }) => detail === hash);
      assert(settlement);
      return settlement.id;
    });
    const args = await get<{ signed: MultiPayload[] }>(`/settlements/${id}/arguments`);
    assert.deepEqual(await Promise.all(args.signed.map((one) => computeIntentHash(one))), [
      intentHash,
    ]);
    // The contract parses the arguments and verifies the signature before it checks the nonce.
    await eventually(() =>
      assert.rejects(service.chain.view("simulate_intents", args), /nonce was already used/),
    );
  });
});

// These would disturb the tests above: one keeps the nodes busy, and one changes the contract.
describe("the SDK alone", { timeout: 3 * TIMEOUT_MS }, () => {
  it("invalidates 400 nonces in one call", async () => {
    const user = await newClient();
    const build = async (): Promise<string> => (await user.sdk.intentBuilder().build()).nonce;
    const nonces = await Promise.all(Array.from({ length: 400 }, build));
    await user.sdk.invalidateNonces({ nonces });
    // Twenty readers share the list, so that a call that hangs delays only one of them.
    const read = async (): Promise<void> => {
      for (let nonce = nonces.pop(); nonce; nonce = nonces.pop()) await expectUsed(user, nonce);
    };
    await Promise.all(Array.from({ length: 20 }, read));
  });

  it("recovers when the salt that it has cached is revoked", async () => {
    const token = newToken();
    const user = await newClient({ [token]: AMOUNT });
    const unfunded = await user.sign(transfer("bob.near", token, AMOUNT + 1n));
    await service.chain.change("sim_set_salt", { salt: "0badcafe", revoke_previous: true });
    // The relayer polls for revocations. The reason for this refusal shows when it has seen one.
    await eventually(() => rejected(user.publish(unfunded), "INVALID_SALT"));
    await settled(user, await user.send(transfer("bob.near", token, AMOUNT)));
  });
});
