"""Competes for a lock with the Python library. tools/faults/locks_holders.go describes the arguments and the output."""

import itertools
import os
import sys
import time

from pbft_client import Client, Lock


def hold(lock: Lock, keep_file: str) -> None:
    for checks in itertools.count():
        before = time.time_ns() // 1000
        if not lock.held() or (checks >= 10 and not os.path.exists(keep_file)):
            return
        print(f"held {lock.fence} {before} {time.time_ns() // 1000}", flush=True)
        time.sleep(0.02)


def main() -> None:
    name, key, ttl = sys.argv[1:]
    with Client("pbft.yaml", f"{name}.pem") as client:
        while True:
            lock = client.lock(key, ttl_seconds=float(ttl))
            hold(lock, f"{name}.keep")
            lock.release()  # Unlike a with statement, this raises nothing for a lost lock.
            time.sleep(1)


if __name__ == "__main__":
    main()
