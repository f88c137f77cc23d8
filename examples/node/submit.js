// Submits one operation to a cluster with keys, and prints the result that f+1 replicas agree on.
// docs/signing.md defines the bytes that are signed here.
'use strict';

const crypto = require('node:crypto');
const fs = require('node:fs');
const grpc = require('@grpc/grpc-js');
const YAML = require('yaml');
const { ClientService, SubmitRequest } = require('./stubs').pbft.v1;

const NO_CLIENT_TIME = 0x7ff8000000000001n;

const concat = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
const uint = (size, value) => Buffer.from(value.toString(16).padStart(2 * size, '0'), 'hex');
const sized = (data) => concat(uint(4, Buffer.byteLength(data)), data);
const sha256 = (...parts) => crypto.createHash('sha256').update(concat(...parts)).digest();
const sign = (key, ...parts) => crypto.sign(null, concat(...parts), key);
const publicKey = (key) => crypto.createPublicKey(key).export({ type: 'spki', format: 'der' }).subarray(-32);

// Returns the signature of a SubmitRequest with a random session.
function signRequest(key, clusterID, client, session, number, op) {
  const digest = sha256('pbft1/value\0', clusterID, op);
  const signedSession = concat(uint(4, (session >> 32n) ^ (session & 0xffffffffn)), digest.subarray(4, 8));
  const request = concat(uint(8, number), [1], sized(op), uint(8, NO_CLIENT_TIME), sized(''));
  const group = concat(sized(client), signedSession, uint(4, 1), request);
  return concat(publicKey(key), sign(key, 'pbft1/group\0', clusterID, group));
}

// Returns a token that proves our key to one replica.
function makeToken(key, clusterID, replicaKey, expires) {
  const fields = concat(publicKey(key), replicaKey, uint(8, expires));
  return 'pbft1.' + concat(fields, sign(key, 'pbft1/token\0', clusterID, fields)).toString('base64url');
}

// Returns a stub that trusts only this replica's certificates, so that no replica can answer twice.
function connect(node, certificates, key, clusterID) {
  const replicaKey = Buffer.from(node.key, 'base64').subarray(-32);
  const id = sha256(replicaKey).subarray(0, 8);
  id[0] &= 0x7f;
  const name = `CN=pbft ${id.toString('hex')}`;
  const own = certificates.filter((pem) => new crypto.X509Certificate(pem).subject.startsWith(name));
  const address = `${node.host.includes(':') ? `[${node.host}]` : node.host}:${node.port}`;
  if (own.length === 0) throw new Error(`there is no certificate for ${address}: run pbft certs again`);
  const channel = new grpc.Client(address, grpc.credentials.createSsl(Buffer.from(own.join('\n'))));
  return new ClientService((method, request, done) => {
    const metadata = new grpc.Metadata();
    const expires = Math.floor(Date.now() / 1000) + 600;
    metadata.set('authorization', `Bearer ${makeToken(key, clusterID, replicaKey, expires)}`);
    const path = `/pbft.v1.ClientService/${method.name}`;
    channel.makeUnaryRequest(path, Buffer.from, Buffer.from, request, metadata, { deadline: Date.now() + 15000 }, done);
  });
}

// Passes each response to decide as it arrives, until that returns something.
function askAll(calls, decide, failure) {
  return new Promise((resolve, reject) => {
    const handled = calls.map((call) => call.then(
      (response) => {
        const decision = decide(response);
        if (decision !== undefined) resolve(decision);
      },
      (err) => console.error(`one replica says ${JSON.stringify(err.message)}`),
    ));
    Promise.allSettled(handled).then(() => reject(new Error(failure)));
  });
}

// Returns the f+1st highest next number, which faulty replicas cannot raise.
function nextNumber(stubs, f, client) {
  const numbers = [];
  return askAll(stubs.map((stub) => stub.getClientInfo({ client })), (info) => {
    numbers.push(Number(info.next.toString()));
    return numbers.length === stubs.length - f ? numbers.sort((a, b) => b - a)[f] : undefined;
  }, 'too few replicas answer; nothing was sent');
}

// Returns the first response that f+1 replicas have given. One of them is correct.
function submit(stubs, f, request) {
  const votes = new Map();
  return askAll(stubs.map((stub) => stub.submit(request)), (r) => {
    const outcome = JSON.stringify([r.status, r.n.toString(), Buffer.from(r.result).toString('hex'), r.tombstone]);
    votes.set(outcome, (votes.get(outcome) ?? 0) + 1);
    return votes.get(outcome) > f ? r : undefined;
  }, `no ${f + 1} replicas agree, so the outcome of request ${request.number} is unknown`);
}

async function main(args) {
  if (args.length !== 5) throw new Error('usage: node submit.js PBFT_YAML CLUSTER_CRT KEY_FILE CLIENT OPERATION');
  const [configFile, certificatesFile, keyFile, client, operation] = args;
  const config = YAML.parse(fs.readFileSync(configFile, 'utf8'), { schema: 'failsafe' }); // keeps cluster_id a string
  const clusterID = Buffer.from(config.cluster_id, 'hex');
  const key = crypto.createPrivateKey(fs.readFileSync(keyFile));
  const certificates = fs.readFileSync(certificatesFile, 'utf8').match(/-----BEGIN[^]+?END CERTIFICATE-----/g) ?? [];
  const stubs = config.nodes.filter((node) => !node.removed).map((node) => connect(node, certificates, key, clusterID));
  const f = Math.floor((stubs.length - 1) / 3);

  const op = Buffer.from(operation);
  const session = crypto.randomBytes(8).readBigUInt64BE();
  const number = await nextNumber(stubs, f, client);
  const signature = signRequest(key, clusterID, client, session, number, op);
  const request = SubmitRequest.fromObject({ client, session: session.toString(), number, op, signature });
  const response = await submit(stubs, f, request);
  if (response.tombstone) throw new Error('the request was executed, but the replicas no longer keep its result');
  return Buffer.from(response.result).toString();
}

// Exiting ends the calls to replicas that have not answered yet.
main(process.argv.slice(2)).then(
  (result) => process.stdout.write(`${result}\n`, () => process.exit(0)),
  (err) => process.stderr.write(`${err.message}\n`, () => process.exit(1)),
);
