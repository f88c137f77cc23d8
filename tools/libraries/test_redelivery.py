"""Tests the manual's recipe for tasks that are delivered twice, as it is printed.

BIN names the directory with pbft and ledger.
"""

import itertools
import json
import multiprocessing
import os
import re
import runpy
import shutil
import signal
import sys
import time
import unittest
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any

from cluster import HERE, PATIENCE, Cluster, running
from pbft_client import Client, Receipt, SignedRequest

ACCOUNT = "north/till"
OP = f"deposit {ACCOUNT} 1"
# A round of the recipe can be interrupted after signing, before sending and after sending. A lost number adds a round.
MOMENTS = [(False, moment) for moment in range(3)] + [(True, moment) for moment in range(6)]


@contextmanager
def ledger_with_recipe() -> Iterator[tuple[Cluster, Client]]:
    """Run a cluster, and change to its directory, which also gets the manual's modules."""
    manual = (HERE.parents[1] / "docs/libraries.md").read_text()
    with running(Path(os.environ["BIN"], "ledger")) as cluster, chdir(cluster.directory):
        for name in "once.py", "tasks.py":
            Path(name).write_text(re.findall(rf"{name}.*?```python\n(.*?)```", manual, re.DOTALL)[0])

        cluster.pbft("grant", "north", cluster.pbft("key", "north.pem"))
        with Client("pbft.yaml", "north.pem", timeout=PATIENCE) as client:
            client.submit(f"open {ACCOUNT}", check=True)
            yield cluster, client


class InterruptedClient:
    """Calls a function at one moment of a delivery. With `lose`, another request takes the first number."""

    def __init__(self, client: Client, lose: bool, moment: int, interrupt: Callable[[], object]) -> None:
        self._client = client
        self._lose = lose
        self._countdown = itertools.count(moment, -1)
        self._interrupt = interrupt

    def sign(self, op: str) -> SignedRequest:
        request = self._client.sign(op)
        if self._lose:
            self._lose = False
            self._client.submit("help", number=request["number"])

        self._pass_moment()
        return request

    def send(self, request: SignedRequest, **options: Any) -> Receipt:
        self._pass_moment()
        try:
            return self._client.send(request, **options)
        finally:
            self._pass_moment()

    def _pass_moment(self) -> None:
        if next(self._countdown) == 0:
            self._interrupt()


class RecipeTest(unittest.TestCase):
    def test_a_task_is_executed_once_wherever_its_delivery_is_interrupted(self) -> None:
        with ledger_with_recipe() as (_, self.client):
            self.execute_once = runpy.run_path("once.py")["execute_once"]
            for deliver, (lose, moment) in itertools.product([self.overlap, self.kill], MOMENTS):
                task = f"{deliver.__name__} at moment {moment}, lose={lose}"
                with self.subTest(task):
                    before = self.balance()
                    receipts = deliver(task, lose, moment)
                    receipts.append(self.execute_once(self.client, task, OP))

                    self.assertEqual(self.balance(), before + 1)
                    self.assertEqual(len({receipt.number for receipt in receipts}), 1)

    def balance(self) -> int:
        return int(self.client.read(f"balance {ACCOUNT}").text.partition(",")[0])

    def overlap(self, task: str, lose: bool, moment: int) -> list[Receipt]:
        receipts = []

        def deliver(client: object) -> None:
            receipts.append(self.execute_once(client, task, OP))

        deliver(InterruptedClient(self.client, lose, moment, lambda: deliver(self.client)))
        self.assertEqual(len(receipts), 2)
        return receipts

    def kill(self, task: str, lose: bool, moment: int) -> list[Receipt]:
        doomed = InterruptedClient(self.client, lose, moment, lambda: os.kill(os.getpid(), signal.SIGKILL))
        worker = multiprocessing.get_context("fork").Process(target=self.execute_once, args=(doomed, task, OP))
        worker.start()
        worker.join()

        self.assertEqual(worker.exitcode, -signal.SIGKILL)
        return []


class CeleryTest(unittest.TestCase):
    def test_each_task_is_executed_once_although_workers_die_and_deliveries_overlap(self) -> None:
        # The equal tasks must not merge, although each is queued twice. Each of the others kills its first worker.
        equal = {f"equal-{i}": 1 for i in range(24)}
        deadly = {f"{moment}-{amount}": amount for amount, moment in enumerate(["before", "after"] * 3, start=2)}
        amounts = equal | deadly
        deliveries = sorted([*equal.items(), *amounts.items()])

        with ledger_with_recipe() as (cluster, _):
            shutil.copy(HERE / "celeryconfig.py", ".")
            Path("queue").mkdir()
            for task in deadly:
                Path(f"die-{task}").touch()

            calls = (f"deposit.apply_async({(ACCOUNT, amount)}, task_id={task!r})" for task, amount in deliveries)
            cluster.run(sys.executable, "-c", "\n".join(["from tasks import deposit", *calls]))
            worker = cluster.start("celery", sys.executable, "-m", "celery", "-A", "tasks", "worker", "--loglevel=INFO")

            deadline = time.monotonic() + PATIENCE
            while len(re.findall("succeeded in .*'OK'", Path("celery.log").read_text())) < len(deliveries):
                self.assertIsNone(worker.poll(), "Celery has exited")
                self.assertLess(time.monotonic(), deadline, "some deliveries have not succeeded")
                time.sleep(0.1)

            self.assertEqual(list(Path().glob("die-*")), [], "some workers have not died")
            log = [json.loads(line).get("op", "") for line in cluster.pbft("dump", "--json").splitlines()]
            executed = Counter(int(op.split()[-1]) for op in log if op.startswith("deposit "))
            self.assertEqual(executed, Counter(amounts.values()))


if __name__ == "__main__":
    unittest.main()
