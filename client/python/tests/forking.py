"""Forks workers from a process whose clients are busy. The scenarios in client/typescript/test run it."""

import asyncio
import os
import sys
import threading

from pbft_client import AsyncClient, Client

config, key, op = sys.argv[1:]
service = bool(os.environ.get("PBFT_TEST_SERVICE"))
client = Client(config, key, timeout=120, service=service)
async_client = AsyncClient(config, key, timeout=120, service=service)


async def submit_twice() -> None:
    await asyncio.gather(*(async_client.submit(op) for _ in range(2)))


def work() -> None:
    client.submit(op)
    asyncio.run(submit_twice())


work()
client.sign("this request stays unsettled")
threading.Thread(target=lambda: list(client.log(client.position())), daemon=True).start()
for _ in range(3):
    if os.fork() == 0:
        work()
        client.close()
        sys.exit()
work()
assert [os.wait()[1] for _ in range(3)] == [0, 0, 0]
work()
