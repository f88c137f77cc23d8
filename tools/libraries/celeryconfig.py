"""Configures Celery for test_redelivery.py, and makes its workers die at the worst moments."""

import base64
import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

from pbft_client import Client, Receipt, SignedRequest

broker_url = "filesystem://"
broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05}
worker_concurrency = 4
worker_enable_remote_control = False
worker_prefetch_multiplier = 0
worker_lost_wait = 1

send = Client.send


def die_if_asked(moment: str, request: SignedRequest) -> None:
    """Die if the test has left a file for this moment and the request's amount, but only once."""
    amount = base64.b64decode(request["op"]).decode().split()[-1]
    with suppress(FileNotFoundError):
        Path(f"die-{moment}-{amount}").unlink()
        os.kill(os.getpid(), signal.SIGKILL)


def perilous_send(client: Client, request: SignedRequest, **options: Any) -> Receipt:
    die_if_asked("before", request)
    receipt = send(client, request, **options)
    die_if_asked("after", request)
    return receipt


mock.patch.object(Client, "send", perilous_send).start()
