"""Uses etcd's API through python-etcd3 (gRPC) and etcd3gw (JSON).

Usage: client.py HOST:PORT PREFIX
"""

import sys

import etcd3
from etcd3gw.client import Etcd3Client

TIMEOUT = 120


def check(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"got {got!r}, want {want!r}")


def use_grpc(host: str, port: int, prefix: str) -> None:
    client = etcd3.client(host, port, timeout=TIMEOUT)
    key = prefix + "colour"
    revision = client.put(key, "green").header.revision
    events, cancel = client.watch_prefix(prefix, start_revision=revision)
    check(client.get(key)[0], b"green")
    check(client.replace(key, "blue", "black"), False)
    check(client.replace(key, "green", "red"), True)
    check(client.delete(key), True)
    check([next(events).value for _ in range(3)], [b"green", b"red", b""])

    lease = client.lease(2)
    client.put(prefix + "visitor", "here", lease=lease)
    check([type(next(events)).__name__ for _ in range(2)], ["PutEvent", "DeleteEvent"])
    cancel()

    with client.lock(prefix + "door", ttl=600) as lock:
        check(lock.is_acquired(), True)
        check(lock.refresh()[0].TTL, 600)
    check(lock.is_acquired(), False)
    check(client.status().leader.client_urls, [f"http://{host}:{port}"])


def use_json(host: str, port: int, prefix: str) -> None:
    client = Etcd3Client(host, port, timeout=TIMEOUT)
    key = prefix + "colour"
    check(client.create(key, "green"), True)
    check(client.create(key, "blue"), False)
    value, metadata = client.get(key, metadata=True)[0]
    check(value, b"green")
    events, cancel = client.watch(key, start_revision=metadata["mod_revision"])
    check(next(events)["kv"]["value"], b"green")
    check(client.replace(key, "green", "red"), True)
    check(next(events)["kv"]["value"], b"red")
    cancel()

    lease = client.lease(600)
    client.put(prefix + "visitor", "here", lease=lease)
    check(lease.refresh(), 600)
    check(lease.keys(), [(prefix + "visitor").encode()])
    lease.revoke()
    check(len(client.get_prefix(prefix)), 1)
    with client.lock(ttl=600) as lock:
        check(lock.is_acquired(), True)


def main() -> None:
    host, port = sys.argv[1].split(":")
    use_grpc(host, int(port), sys.argv[2] + "grpc/")
    use_json(host, int(port), sys.argv[2] + "json/")
    print("PASS")


if __name__ == "__main__":
    main()
