"""A cluster of four real replicas with keys and default settings, in a temporary directory."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

PATIENCE = 300  # This timeout, in seconds, only turns a hang into a failure.
TIMEOUT = f"--timeout={PATIENCE}s"
PORT = int(os.environ.get("PORT", 26000))
HERE = Path(__file__).resolve().parent

Process = subprocess.Popen[bytes]


def kill(process: Process) -> None:
    """Kill a process that `Cluster.start` has started, and its children."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def await_port(port: int, server: Process) -> None:
    deadline = time.monotonic() + PATIENCE
    while server.poll() is None and time.monotonic() < deadline:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return
        time.sleep(0.1)
    raise RuntimeError(f"{server.args!r} does not listen on port {port}")


class Cluster:
    """The directory has pbft.yaml, a copy of it named founding.yaml, and the key shop.pem with the default rights."""

    def __init__(self, server: Path, cleanup: ExitStack) -> None:
        self.server, self.client, self._cleanup = server, server.with_name("pbft"), cleanup
        self.directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="pbft-libraries-")))
        self.replicas: dict[int, Process] = {}

    def run(self, *command: str | Path, stdin: str = "") -> str:
        done = subprocess.run(
            command, cwd=self.directory, input=stdin, capture_output=True, text=True, timeout=PATIENCE
        )
        if done.returncode != 0:
            raise RuntimeError(f"{command} exited with code {done.returncode}: {done.stderr}")
        return done.stdout.strip()

    def pbft(self, *arguments: str, stdin: str = "") -> str:
        return self.run(self.client, *arguments, stdin=stdin)

    def start(self, name: str, *command: str | Path) -> Process:
        with open(self.directory / f"{name}.log", "ab") as log:
            process = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log, process_group=0)
        self._cleanup.callback(kill, process)
        return process

    def start_replica(self, index: int) -> None:
        self.replicas[index] = self.start(f"replica-{index}", self.server, "-i", str(index))

    def primary(self) -> int:
        status = json.loads(self.pbft("status", "--wait", TIMEOUT, "--json").splitlines()[0])
        return int(status["cluster"]["agreed"]["primary"])

    def change_key(self, index: int) -> None:
        """Give a replica a new key, and bring pbft.yaml up to date."""
        key = self.run(self.server, "key", f"replica-{index}.pem.next")
        self.pbft("status", "--wait", TIMEOUT)
        self.pbft("member", "key", str(index), key, "--wait", "--write")


@contextmanager
def running(server: Path, *init_flags: str, rules: int | None = None) -> Iterator[Cluster]:
    """Run a cluster of a server program, which has pbft next to it. After a failure, print the ends of the logs."""
    with ExitStack() as cleanup:
        cluster = Cluster(server, cleanup)
        try:
            hosts = ",".join(f"127.0.0.1:{PORT + i}" for i in range(4))
            cluster.run(server, "init", ".", "--hosts", hosts, *init_flags)
            if rules:
                file = cluster.directory / "pbft.yaml"
                file.write_text(re.sub(r"(?m)^rules_version: \d+", f"rules_version: {rules}", file.read_text()))
            shutil.copy(cluster.directory / "pbft.yaml", cluster.directory / "founding.yaml")
            for i in range(4):
                cluster.start_replica(i)
            cluster.pbft("status", "--wait", TIMEOUT)
            cluster.pbft("grant", "shop", cluster.pbft("key", "shop.pem"), "--rights", "submit,read")
            yield cluster
        except Exception:
            for log in sorted(cluster.directory.glob("*.log")):
                print(f"The end of {log.name}:", *log.read_text().splitlines()[-15:], sep="\n  ")
            raise
