// Stand-ins for a passkey and a TON wallet. The SDK formats their signatures, but cannot make them.

import { createHash, generateKeyPairSync, type KeyObject, randomBytes, sign } from "node:crypto";
import { computeIntentHash, type MultiPayload } from "@defuse-protocol/intents-sdk";
import { authIdentity, prepareBroadcastRequest } from "@defuse-protocol/internal-utils";
import { base58 } from "@scure/base";

const { prepareSwapSignedData } = prepareBroadcastRequest;
const DOMAIN = "wallet.example";

/** A wallet whose account is derived from its key, so that the key needs no registration. */
export interface Wallet {
  account: string;
  sign(text: string): Promise<MultiPayload>;
}

function sha256(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}

/** Returns the key's raw bytes, which end its DER encoding. */
function raw(key: KeyObject, length: number): Buffer {
  return key.export({ type: "spki", format: "der" }).subarray(-length);
}

export function passkey(): Wallet {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const userAddress = `p256:${base58.encode(raw(publicKey, 64))}`;
  return {
    account: authIdentity.authHandleToIntentsUserId(userAddress, "webauthn"),
    async sign(text) {
      const challenge = sha256(text);
      const clientData = JSON.stringify({
        type: "webauthn.get",
        challenge: challenge.toString("base64url"),
        origin: `https://${DOMAIN}`,
      });
      // The flags say that the user is present and verified. The signature counter is zero.
      const authenticatorData = Buffer.concat([sha256(DOMAIN), Buffer.from([0b101, 0, 0, 0, 0])]);
      const signed = Buffer.concat([authenticatorData, sha256(clientData)]);
      const buffer = (bytes: Buffer): ArrayBuffer => new Uint8Array(bytes).buffer;
      const signatureData = {
        authenticatorData: buffer(authenticatorData),
        clientDataJSON: buffer(Buffer.from(clientData)),
        signature: buffer(sign("sha256", signed, privateKey)),
        userHandle: null,
      };
      const signedData = { challenge, payload: text, parsedPayload: JSON.parse(text) };
      return prepareSwapSignedData(
        { type: "WEBAUTHN", signatureData, signedData },
        { userAddress, userChainType: "webauthn" },
      );
    },
  };
}

export function tonWallet(): Wallet {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const userAddress = raw(publicKey, 32).toString("hex");
  return {
    account: authIdentity.authHandleToIntentsUserId(userAddress, "ton"),
    async sign(text) {
      const payload = { type: "text" as const, text };
      const address = `0:${randomBytes(32).toString("hex")}`;
      const data = { address, domain: DOMAIN, timestamp: Math.floor(Date.now() / 1000), payload };
      const withSignature = (signature: Buffer): MultiPayload =>
        prepareSwapSignedData(
          {
            type: "TON_CONNECT",
            signatureData: { ...data, signature: signature.toString("base64") },
            signedData: { message: payload },
          },
          { userAddress, userChainType: "ton" },
        );
      // A TON wallet signs the same digest that identifies the message.
      const hash = await computeIntentHash(withSignature(Buffer.alloc(64)));
      return withSignature(sign(null, base58.decode(hash), privateKey));
    },
  };
}
