"""Makes writes for cost.py, and prints its CPU time in seconds.

The arguments are "library" or the address of a proxy, the number of calls in flight, and the number of writes for each.
"""

import base64
import itertools
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

from pbft_client import Client

target, in_flight, each = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
client = Client("pbft.yaml", "shop.pem", timeout=300)
numbers = itertools.count()


def puts(caller: int) -> list[bytes]:
    return [f"put {caller}/{i} {'v' * 64}".encode() for i in range(each)]


def through_library(caller: int) -> None:
    for op in puts(caller):
        result = client.submit(op).result
        assert result == b"OK", result


def through_proxy(caller: int) -> None:
    connection = HTTPConnection(target)
    for op in puts(caller):
        request = {"client": "load", "number": next(numbers), "op": base64.b64encode(op).decode()}
        connection.request("POST", "/v1/submit", json.dumps(request).encode())
        response = json.load(connection.getresponse())
        assert base64.b64decode(response.get("result", "")) == b"OK", response


before = time.process_time()
with ThreadPoolExecutor(in_flight) as pool:
    list(pool.map(through_library if target == "library" else through_proxy, range(in_flight)))
print(time.process_time() - before)
