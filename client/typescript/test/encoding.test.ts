// Compares the library's own conversions with those of Node.js.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { fromBase64, toBase64, toBytes, u32, u64 } from "../src/encoding.js";
import { VerificationError } from "../src/errors.js";
import { native } from "../src/native.js";
import { platform } from "../src/platform.js";

const bytesOf = (length: number) => Uint8Array.from({ length }, (_, i) => 251 * (i + length));

await test("base64 and digests are right for any length", async () => {
  for (const length of [0, 1, 2, 3, 4, 64, 65, 256, 4095, 4096, 4097, 8192, 8193, 1 << 20]) {
    const data = bytesOf(length);
    assert.equal(toBase64(data), Buffer.from(data).toString("base64"));
    assert.deepEqual(fromBase64(toBase64(data)), data);

    const expected = new Uint8Array(createHash("sha256").update(data).digest());
    const parts = [data.subarray(0, 1), data.subarray(1)];
    assert.deepEqual([await native.sha256(parts), await platform.sha256(parts)], [expected, expected]);
  }
});

await test("a text that is not base64 fails verification", () => {
  for (const text of ["a", "a-bc", "abcĀ", "YWJjZA=", "YWJjZA===", "YQ==YQ=="]) {
    assert.throws(() => fromBase64(text), VerificationError, text);
  }
});

await test("text becomes UTF-8, whatever its length", () => {
  for (const text of ["", "a\0\x7f", "a\x80", "grün", "💀", "x".repeat(64), "x".repeat(65)]) {
    assert.deepEqual(toBytes(text), new Uint8Array(Buffer.from(text)));
  }
});

await test("integers are big-endian, and must fit", () => {
  for (const value of [0, 255, 256, 2 ** 32, Number.MAX_SAFE_INTEGER, 2 ** 60, 2n ** 63n + 1n]) {
    assert.equal(Buffer.from(u64(value)).readBigUInt64BE(), BigInt(value));
  }
  for (const value of [-1, 2 ** 32, NaN]) assert.throws(() => u32(value), VerificationError);
});
