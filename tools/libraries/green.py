"""Uses a client from many of eventlet's green threads, for test_runtimes.py."""

import importlib

eventlet = importlib.import_module("eventlet")  # It has no types.
eventlet.monkey_patch()

from pbft_client import Client, Put  # noqa: E402

with Client("pbft.yaml", "shop.pem") as client:

    def count(_: int) -> int:
        with client.lock("green/lock"):
            value = int(client.get("green/count") or 0) + 1
            client.put("green/count", str(value))
        return value

    print(sorted(eventlet.GreenPool().imap(count, range(5))))
    print(max(eventlet.GreenPool().imap(lambda _: client.add("green/sum", 1), range(50))))
    print(next(item.value for item in client.mirror("green/sum") if isinstance(item, Put)).decode())

# This client looks a name up, which takes another thread.
with Client("named.yaml", "shop.pem") as client:
    print(client.add("green/sum", 1))
