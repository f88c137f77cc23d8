"""Tests the libraries under eventlet and Deno, and Node's collection of clients. BIN has pbft and pbftd."""

import os
import sys
import unittest
from pathlib import Path

from cluster import HERE, Cluster, running

PROGRAMS = HERE.parents[1] / "client/typescript/build/test/deployed"
OUTPUT = "[1, 2, 3, 4, 5]\n50\n50\n51"


class RuntimeTest(unittest.TestCase):
    cluster: Cluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cls.enterClassContext(running(Path(os.environ["BIN"], "pbftd"), "--app", "kv"))
        directory = cls.cluster.directory
        (directory / "named.yaml").write_text((directory / "pbft.yaml").read_text().replace("127.0.0.1", "localhost"))

    def test_eventlet(self) -> None:
        self.assertEqual(self.cluster.run(sys.executable, HERE / "green.py"), OUTPUT)

    def test_deno(self) -> None:
        deno = ["env", "DENO_DIR=deno", "DENO_NO_UPDATE_CHECK=1", "deno", "run", "--allow-read", "--allow-net"]
        self.assertEqual(self.cluster.run(*deno, PROGRAMS / "runtime.js", "deno"), OUTPUT)

    def test_node(self) -> None:
        self.assertEqual(self.cluster.run("node", PROGRAMS / "runtime.js", "node"), OUTPUT)

    def test_node_keeps_a_dropped_client_that_holds_a_lock_or_follows_a_feed(self) -> None:
        output = self.cluster.run("node", "--expose-gc", PROGRAMS / "dropped.js")
        self.assertEqual(output, "only the idle client was collected")


if __name__ == "__main__":
    unittest.main()
