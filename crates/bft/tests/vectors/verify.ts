// Verifies envelopes and receipts, written from the manual's specification alone.

import { bls12_381 } from "@noble/curves/bls12-381.js";
import { ed25519 } from "@noble/curves/ed25519.js";
import { blake3 } from "@noble/hashes/blake3.js";
import { bytesToHex, concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";

export type Outcome = "applied" | "panicked" | "dropped" | { result: string };

export interface Envelope {
  id: Uint8Array;
  /** The hash of the group's key. */
  address: Uint8Array;
  sender: Uint8Array;
  expiry: bigint;
  /** The message whose signature by the group opens the body, if the body is sealed. */
  label: Uint8Array | null;
  body: Uint8Array;
}

export interface Receipt {
  envelope: Envelope;
  group: Uint8Array;
  height: bigint;
  time: bigint;
  outcomes: Outcome[];
}

class Reader {
  rest: Uint8Array;

  constructor(rest: Uint8Array) {
    this.rest = rest;
  }

  take(length: number): Uint8Array {
    check(length <= this.rest.length, "truncated");
    const taken = this.rest.subarray(0, length);
    this.rest = this.rest.subarray(length);
    return taken;
  }

  integer(length: number): bigint {
    return BigInt(`0x${bytesToHex(this.take(length))}`);
  }

  small(length: 1 | 4): number {
    return Number(this.integer(length));
  }
}

function check(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new Error(problem);
}

function namespaced(namespace: string, message: Uint8Array): Uint8Array {
  return concatBytes(Uint8Array.of(namespace.length), utf8ToBytes(namespace), message);
}

export function isSignedByGroup(
  key: Uint8Array,
  purpose: "header" | "label",
  message: Uint8Array,
  signature: Uint8Array,
): boolean {
  const bls = bls12_381.shortSignatures;
  const tag = "BLS_SIG_BLS12381G1_XMD:SHA-256_SSWU_RO_POP_";
  return bls.verify(signature, bls.hash(namespaced(`mosaik-bft/${purpose}`, message), tag), key);
}

function parseUnsigned(bytes: Uint8Array): Envelope {
  const reader = new Reader(bytes);
  check(reader.small(1) === 1, "unknown version");
  const [address, sender, nonce] = [reader.take(32), reader.take(32), reader.take(16)];
  const [expiry, seal] = [reader.take(8), reader.small(1)];
  check(seal <= 2, "unknown seal");
  const subject = seal === 1 ? concatBytes(sender, nonce) : expiry;
  const label = seal === 0 ? null : concatBytes(address, Uint8Array.of(seal), subject);
  const [id, body] = [blake3(bytes), reader.rest];
  return { id, address, sender, expiry: new Reader(expiry).integer(8), label, body };
}

/** Throws unless the envelope is signed by its sender. */
export function verifyEnvelope(bytes: Uint8Array): Envelope {
  const envelope = parseUnsigned(bytes.subarray(0, -64));
  const message = namespaced("mosaik-bft/envelope", envelope.id);
  check(ed25519.verify(bytes.subarray(-64), message, envelope.sender), "forged envelope");
  return envelope;
}

/** Throws unless the receipt is signed by the group with this key. */
export function verifyReceipt(bytes: Uint8Array, key: Uint8Array): Receipt {
  const reader = new Reader(bytes);
  check(reader.small(1) === 1, "unknown version");
  const envelope = parseUnsigned(reader.take(reader.small(4)));
  const [header, signature] = [reader.take(184), reader.take(48)];
  let index = reader.small(4);
  const path = Array.from({ length: reader.small(1) }, () => reader.take(32));

  let node = blake3(concatBytes(Uint8Array.of(0), envelope.id, reader.rest));
  for (const sibling of path) {
    const pair = index % 2 === 0 ? [node, sibling] : [sibling, node];
    node = blake3(concatBytes(Uint8Array.of(1), ...pair));
    index = Math.floor(index / 2);
  }
  const root = header.subarray(80, 112);
  check(index === 0 && bytesToHex(node) === bytesToHex(root), "not among the block's results");
  check(isSignedByGroup(key, "header", header, signature), "forged receipt");

  const outcomes: Outcome[] = [];
  while (reader.rest.length > 0) {
    const kind = reader.small(1);
    const outcome = (["applied", undefined, "panicked", "dropped"] as const)[kind];
    check(kind === 1 || outcome !== undefined, "unknown outcome");
    outcomes.push(outcome ?? { result: bytesToHex(reader.take(reader.small(4))) });
  }
  const fields = new Reader(header);
  const [group, height, time] = [fields.take(32), fields.integer(8), fields.integer(8)];
  return { envelope, group, height, time, outcomes };
}
