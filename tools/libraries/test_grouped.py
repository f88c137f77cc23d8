"""Tests Python's groups and shared gets against real replicas, where the scenarios for both libraries cannot.

BIN names the directory with pbft and pbftd. LATEST names the sources of the latest release.
"""

import asyncio
import json
import multiprocessing
import os
import sys
import unittest
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import PATIENCE, Cluster, running
from pbft_client import AsyncClient, Client, Config, NoProofError, RefusedError, SignedRequest, UnknownOutcomeError
from pbft_client._transport import Transport

SERVER = Path(os.environ["BIN"], "pbftd")
LATEST = os.environ.get("LATEST", "")
GROUP, SINGLE = "/v1/submit_group", "/v1/submit"

SEND = """
import json, sys
from pbft_client import Client
print(Client("pbft.yaml", "shop.pem", timeout=300).send(json.load(sys.stdin)).batch)
"""


class GroupedTest(unittest.TestCase):
    cluster: Cluster

    def setUp(self) -> None:
        self.posts: Counter[str] = Counter()
        self.after_post: Callable[[str], None] = lambda path: None
        post = Transport.post

        async def watched(transport: Transport, endpoint: Any, path: str, *rest: Any) -> Any:
            self.posts[path] += 1
            response = await post(transport, endpoint, path, *rest)
            self.after_post(path)
            return response

        self.enterContext(mock.patch.object(Transport, "post", watched))

    def start(self, rules: int | None = None) -> None:
        self.cluster = self.enterContext(running(SERVER, "--app", "kv", rules=rules))

    def arguments(self, **claims: int) -> dict[str, Any]:
        """Return the arguments of a client, whose file may claim other settings than the cluster has."""
        config = replace(Config.load(self.cluster.directory / "pbft.yaml"), **claims)
        return dict(config=config, key=self.cluster.directory / "shop.pem", timeout=PATIENCE, group_writes=True)

    def connect(self, **options: Any) -> Client:
        return self.enterContext(Client(**self.arguments() | options))

    def check_store(self, client: Client) -> None:
        """Make concurrent writes and gets, and check their results."""
        keys = [f"shop/{os.urandom(8).hex()}" for _ in range(40)]
        with ThreadPoolExecutor(len(keys)) as pool:
            for receipt in pool.map(lambda key: client.put(key, key), keys):
                self.assertRaises(NoProofError, getattr, receipt, "proof")
            self.assertEqual(list(pool.map(client.get, [*keys, "absent"])), [*map(str.encode, keys), None])

    def test_a_process_that_is_forked_while_calls_wait_has_trips_of_its_own(self) -> None:
        self.start()
        client = self.connect()
        children = []

        with ThreadPoolExecutor(1) as pool:
            busy = pool.map(self.check_store, [client] * 3)
            for _ in range(2):
                self.check_store(client)
                children.append(multiprocessing.get_context("fork").Process(target=self.check_store, args=[client]))
                children[-1].start()
                self.addCleanup(children[-1].kill)
            list(busy)

        for child in children:
            child.join(PATIENCE)
            self.assertEqual(child.exitcode, 0)

    def test_one_key_twice_in_a_group_is_executed_once(self) -> None:
        self.start()

        async def write(*amounts: int) -> list[object]:
            async with AsyncClient(**self.arguments()) as client:
                calls = [client.add("shop/n", amount, idempotency_key="order-1") for amount in amounts]
                return await asyncio.gather(*calls, return_exceptions=True)

        with mock.patch("pbft_client._gatherer.Gatherer._is_due", lambda gatherer: len(gatherer._queue) == 3):
            first, second, third = asyncio.run(write(1, 1, 5))
        self.assertEqual((first, second, type(third), self.posts[GROUP]), (1, 1, RefusedError, 1))
        self.assertEqual(self.connect().get("shop/n"), b"1")

    def interrupted(self, key: str | None) -> SignedRequest:
        """Return the request of a write whose group has been executed, but whose answer was lost."""
        client = self.connect()

        def lose(path: str) -> None:
            if path == GROUP:
                client.close()
                raise ConnectionResetError

        self.after_post = lose
        with self.assertRaises(UnknownOutcomeError) as caught:
            client.add("shop/n", 1, idempotency_key=key)
        return caught.exception.request

    @unittest.skipUnless(LATEST, "LATEST is not set")
    def test_the_library_of_the_release_recognises_the_request_of_an_error(self) -> None:
        self.start()
        for count, key in enumerate([None, "order-1"], 1):
            request = self.interrupted(key)
            old = "env", f"PYTHONPATH={LATEST}/client/python/src", sys.executable, "-B", "-c", SEND
            batch = self.cluster.run(*old, stdin=json.dumps(request))

            client = self.connect()
            self.assertEqual((client.send(request).batch, client.get("shop/n")), (int(batch), b"%d" % count))

    def test_groups_begin_when_the_rules_are_raised(self) -> None:
        self.start(rules=5)
        client = self.connect()
        self.check_store(client)
        self.assertEqual(self.posts[GROUP], 0)
        self.check_store(self.connect(**self.arguments(rules_version=9)))

        self.cluster.pbft("member", "set", "rules_version=9", "--wait")
        self.check_store(client)
        self.posts.clear()
        self.check_store(client)
        self.assertEqual((self.posts[GROUP] > 0, self.posts[SINGLE]), (True, 0))


if __name__ == "__main__":
    unittest.main()
