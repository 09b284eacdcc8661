// An account that uses the SDK, configured for the service under test.
//
// This package is CommonJS, because the SDK's ES modules load only through a bundler.

import {
  Chains,
  createIntentSignerNearKeyPair,
  type EnvConfig,
  type IIntentSigner,
  type IntentPrimitive,
  IntentsSDK,
  type MultiPayload,
} from "@defuse-protocol/intents-sdk";
import { configureSDK, solverRelay } from "@defuse-protocol/internal-utils";
import type { KeyPair } from "near-api-js";
import { CONTRACT } from "./chain.js";
import { type Service, WINDOW_MS } from "./service.js";

export type Quote = Awaited<ReturnType<typeof solverRelay.getQuote>>;
type QuoteParams = ({ exact_amount_in: string } | { exact_amount_out: string }) & {
  min_deadline_ms?: number;
};

export class Client {
  readonly sdk: IntentsSDK;
  readonly signer: IIntentSigner;

  constructor(
    readonly service: Service,
    readonly account: string,
    key: KeyPair,
  ) {
    // Bridges and other chains are not used. Their URLs get a path that the gateway rejects.
    const unused = `${service.gateway}/unused/`;
    // There is no `contractSalt`, so the SDK reads the salt from the chain.
    const env: EnvConfig = {
      contractID: CONTRACT,
      solverRelayBaseURL: service.gateway,
      poaTokenFactoryContractID: "",
      poaBridgeBaseURL: unused,
      managerConsoleBaseURL: unused,
      bridgeIndexerURL: unused,
      nearIntentsBaseURL: unused,
    };
    // The Stellar client's constructor insists on HTTPS.
    const secure = [unused.replace("http:", "https:")];
    const rpc = {
      ...Object.fromEntries(Object.values(Chains).map((chain) => [chain, [unused]])),
      [Chains.Stellar]: { soroban: secure, horizon: secure },
      [Chains.Near]: [service.rpc],
    };
    // Functions outside `IntentsSDK`, such as `getQuote`, use this global configuration.
    configureSDK({ env });
    this.signer = createIntentSignerNearKeyPair({ signer: key, accountId: account });
    this.sdk = new IntentsSDK({ env, rpc, referral: "wallet.near", intentSigner: this.signer });
  }

  /** Returns the best quote for selling `sells` and buying `buys`, as soon as there is one. */
  quote(sells: string, buys: string, params: QuoteParams): Promise<Quote> {
    const pair = { defuse_asset_identifier_in: sells, defuse_asset_identifier_out: buys };
    return solverRelay.getQuote({
      // Sealed quotes open when the window closes, and the SDK gives up 10 s after `wait_ms`.
      quoteParams: { ...pair, min_wait_ms: 0, wait_ms: WINDOW_MS, ...params },
      config: { logBalanceSufficient: false },
    });
  }

  /** Publishes one message that accepts all of `quotes`, and returns its hash. */
  async accept(...quotes: Quote[]): Promise<string> {
    const { intentHash } = await this.sdk.signAndSendIntent({
      intents: quotes.map((quote) =>
        swap({
          [quote.defuse_asset_identifier_in]: -BigInt(quote.amount_in),
          [quote.defuse_asset_identifier_out]: BigInt(quote.amount_out),
        }),
      ),
      relayParams: () => ({ quoteHashes: quotes.map((quote) => quote.quote_hash) }),
    });
    return intentHash;
  }

  /** Signs and publishes one message, and returns its hash. */
  async send(...intents: IntentPrimitive[]): Promise<string> {
    return (await this.sdk.signAndSendIntent({ intents })).intentHash;
  }

  async sign(...intents: IntentPrimitive[]): Promise<MultiPayload> {
    return (await this.sdk.intentBuilder().addIntents(intents).buildAndSign(this.signer)).signed;
  }

  /** Publishes signed messages in one call, and returns their hashes. */
  async publish(...multiPayloads: MultiPayload[]): Promise<string[]> {
    return (await this.sdk.sendSignedIntents({ multiPayloads })).tickets;
  }
}

export function swap(deltas: Record<string, bigint>): IntentPrimitive {
  const diff = Object.entries(deltas).map(([token, delta]) => [token, `${delta}`]);
  return { intent: "token_diff", diff: Object.fromEntries(diff), referral: "wallet.near" };
}

export function transfer(receiver: string, token: string, amount: bigint): IntentPrimitive {
  return { intent: "transfer", receiver_id: receiver, tokens: { [token]: `${amount}` } };
}
