"""Tests the manual's recipe for tasks that are delivered twice, as it is printed.

BIN names the directory with pbft and ledger.
"""

import json
import os
import re
import shutil
import sys
import time
import unittest
from collections import Counter
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path

from cluster import HERE, PATIENCE, Cluster, running
from pbft_client import Client

ACCOUNT = "north/till"


@contextmanager
def ledger_with_recipe() -> Iterator[Cluster]:
    """Run a cluster, and change to its directory, which also gets the manual's module."""
    manual = (HERE.parents[1] / "docs/libraries.md").read_text()
    with running(Path(os.environ["BIN"], "ledger")) as cluster, chdir(cluster.directory):
        Path("tasks.py").write_text(re.findall(r"tasks.py.*?```python\n(.*?)```", manual, re.DOTALL)[0])

        cluster.pbft("grant", "north", cluster.pbft("key", "north.pem"))
        with Client("pbft.yaml", "north.pem", timeout=PATIENCE) as client:
            client.submit(f"open {ACCOUNT}")
        yield cluster


class CeleryTest(unittest.TestCase):
    def test_each_task_is_executed_once_although_workers_die_and_deliveries_overlap(self) -> None:
        # The equal tasks must not merge, although each is queued twice. Each of the others kills its first worker.
        equal = {f"equal-{i}": 1 for i in range(24)}
        deadly = {f"{moment}-{amount}": amount for amount, moment in enumerate(["before", "after"] * 3, start=2)}
        amounts = equal | deadly
        deliveries = sorted([*equal.items(), *amounts.items()])

        with ledger_with_recipe() as cluster:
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
