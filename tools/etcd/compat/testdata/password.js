// @ts-check
// Uses etcd's API with a password, through the etcd3 package. It puts each line of its input, and prints the events of
// a watch. It ends if a call fails.
//
// Usage: node password.js HOST:PORT [PASSWORD]
'use strict';

const { createInterface } = require('node:readline');
const { Etcd3 } = require('etcd3');

/** @param {Etcd3} client */
async function watch(client) {
  // The package renews its token only for ordinary calls. As with etcd, a watch that reconnects with an expired one is
  // cancelled, and must be created again after such a call. It needs a new stream, which a namespace provides.
  await client.get('colour');
  const watcher = await client.namespace('').watch().key('colour').create();
  watcher.on('put', (pair) => console.log(`saw ${pair.value}`));
  watcher.on('error', async (error) => {
    console.log(error.message);
    await watch(client);
    console.log('watching again');
  });
}

async function main() {
  const [host, password] = process.argv.slice(2);
  const client = new Etcd3({ hosts: `http://${host}`, auth: password ? { username: 'root', password } : undefined });
  await watch(client);

  for await (const line of createInterface({ input: process.stdin })) {
    await client.put('colour').value(line);
  }
  client.close();
}

main().catch((error) => {
  console.log(`${error.constructor.name}: ${error.message}`);
  process.exit(1);
});
