"""Makes calls through the Python library or python-etcd3. ../generator.go describes the input and the output."""

import functools
import json
import random
import sys
import threading
import time
import uuid
from collections import Counter
from typing import Any, Protocol

import etcd3  # type: ignore[import]

from pbft_client import Client

Fields = dict[str, Any]

# This keeps a call that fails immediately from being retried at full speed.
ERROR_PAUSE = 0.01


class Store(Protocol):
    def get(self, key: str) -> bytes | None:
        """Return the value of a key, with a linearizable read."""

    def put(self, key: str, value: str) -> None:
        """Store a value, and raise an error unless the answer shows that this has happened."""

    def lock(self, key: str) -> None:
        """Take a lock, and release it."""


class Replicas:
    def __init__(self, client_id: str, ungrouped: bool) -> None:
        key = client_id.partition("/")[0] + ".pem"
        self._client = Client("pbft.yaml", key, client_id=client_id, service=False if ungrouped else None)

    def get(self, key: str) -> bytes | None:
        return self._client.get(key)

    def put(self, key: str, value: str) -> None:
        receipt = self._client.put(key, value, idempotency_key=uuid.uuid4().hex)
        if receipt.text != "OK" or receipt.repeated:
            raise ValueError("a put was not executed for the first time")

    def lock(self, key: str) -> None:
        if not self._client.lock(key).release():
            raise ValueError("a lock was lost")


class Etcd:
    def __init__(self, url: str, certificate: str) -> None:
        host, port = url.removeprefix("https://").split(":")
        self._client = etcd3.client(
            host,
            int(port),
            ca_cert=certificate,
            cert_cert=certificate,
            cert_key=certificate + ".key",
            grpc_options=[("grpc.enable_http_proxy", 0)],
        )

    def get(self, key: str) -> bytes | None:
        value: bytes | None = self._client.get(key)[0]
        return value

    def put(self, key: str, value: str) -> None:
        if self._client.put(key, value).header.revision <= 0:
            raise ValueError("the answer to a put names no revision")

    def lock(self, key: str) -> None:
        raise NotImplementedError("etcd's locks are measured in Go")


@functools.cache
def connect(url: str, certificate: str, client_id: str, ungrouped: bool) -> Store:
    if url:
        return Etcd(url, certificate)
    return Replicas(client_id, ungrouped)


class Callers:
    """The threads of one load. They share a client, and each keeps one call in flight."""

    def __init__(self, order: Fields) -> None:
        self._store = connect(order["URL"], order["Certificate"], order["ClientID"], order["Ungrouped"])
        self._keys: int = order["Keys"]
        self._kind: str = order["Call"]
        self._count: int = order["Count"]

        self._calls: list[tuple[int, int]] = []
        self._errors: list[str] = []
        self._begin = threading.Event()
        self._answered = threading.Semaphore(0)
        self._stopped = False
        self._threads = [threading.Thread(target=self._work, args=(each,), daemon=True) for each in order["Fillers"]]

    def start(self) -> None:
        """Return once every caller has finished a call, or as many as the order counts."""
        for thread in self._threads:
            thread.start()

        # Starting a thread takes long while others compete for the interpreter, so none has begun yet.
        self._begin.set()
        for _ in self._threads:
            self._answered.acquire()

    def stop(self) -> Fields:
        self._stopped = True
        for thread in self._threads:
            thread.join()
        return {"Calls": self._calls, "Errors": Counter(self._errors)}

    def _work(self, filler: str) -> None:
        self._begin.wait()
        for _ in range(self._count or 1):
            self._record(filler)
        self._answered.release()

        while not self._count and not self._stopped:
            self._record(filler)

    def _record(self, filler: str) -> None:
        began = time.monotonic_ns()
        try:
            self._call(filler)
        except Exception as error:
            self._errors.append(f"{type(error).__name__}: {error}")
            time.sleep(ERROR_PAUSE)
        else:
            self._calls.append((began // 1000, time.monotonic_ns() // 1000))

    def _call(self, filler: str) -> None:
        key = f"k{random.randrange(self._keys):05}"
        if self._kind == "put":
            return self._store.put(key, key + filler)
        if self._kind == "lock":
            return self._store.lock(f"lock/{uuid.uuid4().hex}")

        value = self._store.get(key)
        if value is None or len(value) != len(key + filler) or not value.startswith(key.encode()):
            raise ValueError("a get did not return the value of its key")


def main() -> None:
    print("{}", flush=True)
    while line := sys.stdin.readline():
        callers = Callers(json.loads(line))
        callers.start()
        print("{}", flush=True)

        sys.stdin.readline()
        print(json.dumps(callers.stop()), flush=True)


if __name__ == "__main__":
    main()
