import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { blake3 } from "@noble/hashes/blake3.js";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { isSignedByGroup, type Outcome, verifyEnvelope, verifyReceipt } from "./verify.ts";

interface Entry {
  envelope: string;
  id: string;
  body: string;
  labelKey: string | null;
  receipt: string;
  outcomes: Outcome[];
}

const vectors: { group: string; key: string; height: number; entries: Entry[] } = JSON.parse(
  readFileSync("vectors.json", "utf8"),
);
const key = hexToBytes(vectors.key);

/** Changes one bit in every 29th byte, which reaches every hash and signature. */
function mutations(hex: string): Uint8Array[] {
  const bytes = hexToBytes(hex);
  const positions = [...bytes.keys()].filter((at) => (bytes.length - 1 - at) % 29 === 0);
  return positions.map((changed) => bytes.map((byte, at) => (at === changed ? byte ^ 1 : byte)));
}

for (const [number, entry] of vectors.entries.entries()) {
  test(`envelope ${number} verifies only unchanged`, () => {
    const envelope = verifyEnvelope(hexToBytes(entry.envelope));
    assert.equal(bytesToHex(envelope.id), entry.id);
    assert.deepEqual(envelope.address, blake3(key));
    if (envelope.label === null) {
      assert.equal(bytesToHex(envelope.body), entry.body);
    } else {
      assert.equal(envelope.body.length, 160 + entry.body.length / 2 + 16);
      assert.ok(isSignedByGroup(key, "label", envelope.label, hexToBytes(entry.labelKey ?? "")));
    }
    for (const changed of mutations(entry.envelope)) assert.throws(() => verifyEnvelope(changed));
  });

  test(`receipt ${number} verifies only unchanged`, () => {
    const receipt = verifyReceipt(hexToBytes(entry.receipt), key);
    assert.equal(bytesToHex(receipt.envelope.id), entry.id);
    assert.equal(bytesToHex(receipt.group), vectors.group);
    assert.equal(receipt.height, BigInt(vectors.height));
    assert.deepEqual(receipt.outcomes, entry.outcomes);
    for (const changed of mutations(entry.receipt)) {
      assert.throws(() => verifyReceipt(changed, key));
    }
  });
}
