"""Tests the libraries the way they are deployed: eight workers with one key, under gunicorn and Node's cluster module.

The workers take deposits for the example ledger, with `pbft submit` beside them, while they are killed and replaced,
the primary is killed, and a key is changed. BIN names the directory with pbft and ledger.
"""

import json
import os
import signal
import sys
import time
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, IncompleteRead
from pathlib import Path
from typing import NamedTuple

from cluster import HERE, PATIENCE, PORT, TIMEOUT, Cluster, Process, await_port, kill, running
from pbft_client import Config, verify_receipt

DEPOSITS = 2000
CALLERS = 16
WEB_PORT = PORT + 60


class Acknowledged(NamedTuple):
    op: str
    proof: str
    worker: int  # The worker's process id, or 0 for the command.


class Load:
    """Callers that make deposits until `close` is called. They never repeat one."""

    def __init__(self) -> None:
        self.acknowledged: list[Acknowledged] = []
        self.interrupted: list[str] = []  # The deposits whose workers were killed.
        self.killed: set[int] = set()
        self._closed = False
        self._pool = ThreadPoolExecutor(CALLERS)
        self._callers = [self._pool.submit(self._call, caller) for caller in range(CALLERS)]

    def close(self) -> None:
        self._closed = True
        self._pool.shutdown()
        for caller in self._callers:
            caller.result()

    def await_more(self, count: int) -> None:
        goal, deadline = len(self.acknowledged) + count, time.monotonic() + PATIENCE
        while len(self.acknowledged) < goal:
            if time.monotonic() > deadline or any(caller.done() for caller in self._callers):
                raise RuntimeError(f"the deposits have stopped after {len(self.acknowledged)}")
            time.sleep(0.02)

    def kill_worker(self, server: Process) -> None:
        worker = next(a.worker for a in reversed(self.acknowledged) if a.worker and a.worker not in self.killed)
        assert os.getpgid(worker) == server.pid, f"process {worker} is not one of the server's workers"
        os.kill(worker, signal.SIGKILL)
        self.killed.add(worker)

    def _call(self, caller: int) -> None:
        # Identical deposits show whether two calls can get one execution, and distinct ones show the opposite.
        amount = 10 + caller
        while not self._closed:
            amount += CALLERS
            self._deposit(f"deposit shop/till {amount if caller % 2 else 1}")

    def _deposit(self, op: str) -> None:
        with closing(HTTPConnection("127.0.0.1", WEB_PORT, PATIENCE)) as connection:
            connection.connect()
            try:
                connection.request("POST", "/", op.encode())
                response = connection.getresponse()
                body = response.read().decode()
            except (ConnectionError, IncompleteRead):
                self.interrupted.append(op)
                return
        assert response.status == 200, f"{op} failed with status {response.status}: {body}"
        self.acknowledged.append(Acknowledged(op, body, int(response.headers["Worker"])))


def disturb(cluster: Cluster, server: Process, load: Load) -> None:
    """Cause all the faults, spread over at least DEPOSITS deposits."""
    steps, primary = 10, cluster.primary()
    for step in range(steps):
        load.await_more(DEPOSITS // steps)
        load.kill_worker(server)
        op = "deposit shop/till 1"
        cluster.pbft("--key", "shop.pem", "submit", TIMEOUT, "--proof", "receipt", op)
        load.acknowledged.append(Acknowledged(op, (cluster.directory / "receipt").read_text(), 0))
        if step == 2:
            primary = cluster.primary()
            kill(cluster.replicas[primary])
        elif step == 4:
            cluster.start_replica(primary)
        elif step == 6:
            cluster.change_key(2)


class DeployedTest(unittest.TestCase):
    def test_gunicorn_with_preloading(self) -> None:
        flags = ["--preload", "--workers=8", f"--bind=127.0.0.1:{WEB_PORT}", f"--timeout={PATIENCE}"]
        self.take_deposits(sys.executable, "-m", "gunicorn", *flags, f"--pythonpath={HERE}", "shop")

    def test_node_cluster(self) -> None:
        self.take_deposits("node", HERE.parents[1] / "client/typescript/build/test/deployed/shop.js", str(WEB_PORT))

    def take_deposits(self, *command: str | Path) -> None:
        with running(Path(os.environ["BIN"], "ledger")) as cluster:
            for index in (0, 1):  # The workers never see the founding file, and in the end only one of its keys signs.
                cluster.change_key(index)
            server = cluster.start("server", *command)
            await_port(WEB_PORT, server)
            with closing(Load()) as load:
                disturb(cluster, server, load)
            kill(server)
            self.assertGreater(len({a.worker for a in load.acknowledged} - {0}), 8, "no new worker took a deposit")
            self.assertLessEqual(len(load.interrupted), len(load.killed) * CALLERS)
            self.check_executions(cluster, load)
            self.check_receipts(cluster, load)
            print(f"{len(load.acknowledged)} deposits acknowledged, {len(load.interrupted)} interrupted", flush=True)

    def check_executions(self, cluster: Cluster, load: Load) -> None:
        log = [json.loads(line).get("op", "") for line in cluster.pbft("dump", "--json").splitlines()]
        executed = Counter(op for op in log if op.startswith("deposit "))
        acknowledged = Counter(a.op for a in load.acknowledged)
        self.assertFalse(acknowledged - executed, "these deposits were acknowledged, but not executed")
        self.assertFalse(executed - acknowledged - Counter(load.interrupted), "these deposits were executed twice")
        total = sum(int(op.split()[-1]) for op in executed.elements())
        balance = cluster.pbft("--key", "shop.pem", "submit", "--read", "balance shop/till")
        self.assertEqual(balance, f"{total}, of which 0 reserved")

    def check_receipts(self, cluster: Cluster, load: Load) -> None:
        founding = Config.load(cluster.directory / "founding.yaml")
        requests, samples = set(), {}
        for op, proof, _ in load.acknowledged:
            receipt = verify_receipt(founding, proof)
            self.assertEqual((receipt.op.decode(), receipt.text), (op, "OK"))
            requests.add((receipt.client, receipt.number))
            samples[receipt.epoch, receipt.signers, json.loads(proof)["chain"]] = proof
        self.assertEqual(len(requests), len(load.acknowledged), "several calls got the receipt of one request")
        self.assertGreater(len({epoch for epoch, _, _ in samples}), 1, "all receipts are from one epoch")
        for proof in samples.values():  # Starting the command for every receipt would take minutes.
            cluster.pbft("-c", "founding.yaml", "verify", "-", stdin=proof)


if __name__ == "__main__":
    unittest.main()
