// @ts-check
// Uses etcd's API through the etcd3 package.
//
// Usage: node client.js HOST:PORT PREFIX
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Etcd3, EtcdLockFailedError } = require('etcd3');

/** @param {import('etcd3').Namespace} store */
async function keysAndWatches(store) {
  await store.put('colour').value('green');
  assert.equal(await store.get('colour').string(), 'green');
  const watcher = await store.watch().key('colour').withPreviousKV().create();
  const changed = once(watcher, 'put');
  const swapped = await store.if('colour', 'Value', '==', 'green').then(store.put('colour').value('red')).commit();
  assert.ok(swapped.succeeded);
  const [now, before] = await changed;
  assert.deepEqual([String(before.value), String(now.value)], ['green', 'red']);
  await watcher.cancel();

  const increment = () =>
    store.stm({ retries: 100 }).transact(async (tx) => {
      await tx.put('count').value(((await tx.get('count').number()) ?? 0) + 1);
    });
  await Promise.all([increment(), increment(), increment()]);
  assert.deepEqual(await store.getAll().strings(), { colour: 'red', count: '3' });
}

/** @param {import('etcd3').Namespace} store */
async function leasesAndLocks(store) {
  const lease = store.lease(600);
  await lease.put('visitor').value('here');
  assert.equal((await lease.keepaliveOnce()).TTL, '600');
  await lease.revoke();
  assert.equal(await store.get('visitor').string(), null);

  const lock = await store.lock('door').ttl(600).acquire();
  await assert.rejects(store.lock('door').acquire(), EtcdLockFailedError);
  await lock.release();

  const first = store.election('president').campaign('alice');
  await first.wait();
  const second = store.election('president').campaign('bob');
  const elected = once(second, 'elected');
  const observer = await store.election('president').observe();
  assert.equal(observer.leader(), 'alice');
  await observer.cancel();
  await first.resign();
  await elected;
  await second.resign();
}

async function main() {
  const client = new Etcd3({ hosts: `http://${process.argv[2]}` });
  const store = client.namespace(process.argv[3]);
  await keysAndWatches(store);
  await leasesAndLocks(store);
  client.close();
  console.log('PASS');
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
