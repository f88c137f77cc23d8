"""Measures the CPU time of a write, in the client and in the four replicas together. It needs Linux.

Each tree is a directory with pbft and pbftd in bin, and with the libraries in client, where tsc has been run. The trees
take turns, and each measurement has a new cluster. "bash .ci/run cost" compares this source with the latest release.
"""

import argparse
import os
import statistics
import sys
from collections import defaultdict
from pathlib import Path

from cluster import HERE, PORT, Cluster, Process, await_port, running

CLIENTS = ["python", "node", "proxy"]


def cpu_seconds(*processes: Process) -> float:
    stats = [Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split() for process in processes]
    return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def write(cluster: Cluster, tree: Path, client: str, *load: str) -> float:
    """Run a load, and return the CPU time of its client, including any proxy."""
    python = ["env", f"PYTHONPATH={tree}/client/python/src", sys.executable, str(HERE / "load.py")]
    if client == "python":
        return float(cluster.run(*python, "library", *load))
    if client == "node":
        program = HERE.parents[1] / "client/typescript/build/test/deployed/load.js"
        return float(cluster.run("node", program, tree / "client/typescript/build/src/node.js", *load))
    address = f"127.0.0.1:{PORT + 50}"
    proxy = cluster.start(
        "proxy", cluster.client, "--key", "shop.pem", "serve", "--listen", address, "--allow-anonymous"
    )
    await_port(PORT + 50, proxy)
    return float(cluster.run(*python, address, *load)) + cpu_seconds(proxy)


def measure(tree: Path, client: str, in_flight: int, writes: int) -> tuple[float, float]:
    """Return the milliseconds per write of the client, and those of the replicas."""
    each = max(writes // in_flight, 1)
    with running(tree / "bin/pbftd", "--app", "kv") as cluster:
        before = cpu_seconds(*cluster.replicas.values())
        in_client = write(cluster, tree, client, str(in_flight), str(each))
        in_replicas = cpu_seconds(*cluster.replicas.values()) - before
    return 1000 * in_client / (in_flight * each), 1000 * in_replicas / (in_flight * each)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trees", nargs="+", type=Path)
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=CLIENTS)
    parser.add_argument("--in-flight", type=int, default=32)
    parser.add_argument("--writes", type=int, default=3200)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    print("CPU ms per write, as the median and the range of the rounds")
    print("client", "tree", "in the client", "in the replicas", sep="\t")
    for client in options.clients:
        results = defaultdict(list)
        for tree in options.trees * options.rounds:
            results[tree].append(measure(tree.resolve(), client, options.in_flight, options.writes))
        for tree, rounds in results.items():
            cells = [f"{statistics.median(x):.2f} ({min(x):.2f} to {max(x):.2f})" for x in zip(*rounds)]
            print(client, tree.name, *cells, sep="\t", flush=True)


if __name__ == "__main__":
    main()
