// Lets a scenario drive a client in another process, with the same lines of JSON as client/python/tests/driver.py.

import { createInterface } from "node:readline";

import { connect, type ConnectOptions } from "../../src/node.js";
import { nodeProgram, type Program } from "./programs.js";

type Method = (argument: unknown, options: unknown) => Promise<unknown>;

const program = await nodeProgram(JSON.parse(process.argv[2] ?? "") as ConnectOptions, connect);
for await (const line of createInterface(process.stdin)) {
  const [serial, method, argument, options] = JSON.parse(line) as [number, keyof Program, unknown, unknown];
  (program[method] as Method)(argument, options).then(
    (result) => console.log(JSON.stringify([serial, null, result])),
    (error: Error) => console.log(JSON.stringify([serial, { ...error, message: error.message }, null])),
  );
}
await program.close();
