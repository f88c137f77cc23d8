// Ed25519 verification by the rules of ZIP 215, which the replicas use (docs/reference/signing.md).
//
// WebCrypto refuses some crafted signatures that these rules accept, and a faulty replica can leave one in the chain of
// proofs for ever. This code runs only once WebCrypto has refused. Its inputs are public, so timing does not matter.

import { concat, fromHex } from "./encoding.js";

const P = 2n ** 255n - 19n;
const ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
const D = mod(-121665n * power(121666n, P - 2n));
const SQRT_MINUS_ONE = power(2n, (P - 1n) / 4n);
const BASE = fromHex("58" + "66".repeat(31));

/** A point in the extended coordinates of RFC 8032. */
type Point = readonly [x: bigint, y: bigint, z: bigint, t: bigint];

function mod(n: bigint): bigint {
  const rest = n % P;
  return rest < 0n ? rest + P : rest;
}

function power(base: bigint, exponent: bigint): bigint {
  let result = 1n;
  for (const bit of exponent.toString(2)) result = mod(result * result * (bit === "1" ? base : 1n));
  return result;
}

function littleEndian(data: Uint8Array): bigint {
  return data.reduceRight((sum, byte) => sum * 256n + BigInt(byte), 0n);
}

/** Returns the point with an encoding, which need not be canonical. */
function decode(encoded: Uint8Array): Point | undefined {
  const n = littleEndian(encoded);
  const [sign, y] = [n >> 255n, BigInt.asUintN(255, n)];
  const [u, v] = [mod(y * y - 1n), mod(D * y * y + 1n)];
  const guess = mod(u * power(u * v, (P - 5n) / 8n));
  const root = [guess, mod(guess * SQRT_MINUS_ONE)].find((x) => mod(v * x * x) === u);
  if (root === undefined) return undefined;
  const x = root % 2n === sign ? root : -root;
  return [x, y, 1n, x * y];
}

function add([x1, y1, z1, t1]: Point, [x2, y2, z2, t2]: Point): Point {
  const [a, b] = [mod((y1 - x1) * (y2 - x2)), mod((y1 + x1) * (y2 + x2))];
  const [c, d] = [mod(2n * D * t1 * t2), mod(2n * z1 * z2)];
  const [e, f, g, h] = [b - a, d - c, d + c, b + a];
  return [mod(e * f), mod(g * h), mod(f * g), mod(e * h)];
}

function multiply(scalar: bigint, point: Point): Point {
  let product: Point = [0n, 1n, 1n, 0n];
  for (const bit of scalar.toString(2)) {
    product = add(product, product);
    if (bit === "1") product = add(product, point);
  }
  return product;
}

function hasSmallOrder(point: Point): boolean {
  const [x, y, z] = multiply(8n, point);
  return x === 0n && y === z;
}

/** Reports whether the replicas would accept a key. Anybody can sign for a key of small order. */
export function isSafeKey(key: Uint8Array): boolean {
  const point = decode(key);
  return point !== undefined && point[1] < P && !hasSmallOrder(point);
}

/** Reports whether [8](R + [k]A - [s]B) is the identity, for a signature of 64 bytes. */
export async function verifyCofactored(key: Uint8Array, signed: Uint8Array, signature: Uint8Array): Promise<boolean> {
  const [encodedR, s] = [signature.subarray(0, 32), littleEndian(signature.subarray(32))];
  const [a, b, r] = [key, BASE, encodedR].map(decode);
  if (!a || !b || !r || s >= ORDER) return false;
  const k = littleEndian(new Uint8Array(await crypto.subtle.digest("SHA-512", concat([encodedR, key, signed]))));
  return hasSmallOrder(add(r, add(multiply(k % ORDER, a), multiply(ORDER - s, b))));
}
