"""Configures Celery for test_redelivery.py, and makes its workers die at the worst moments."""

import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

from pbft_client import Client, Receipt

broker_url = "filesystem://"
broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05}
worker_concurrency = 4
worker_enable_remote_control = False
worker_prefetch_multiplier = 0
worker_lost_wait = 1

submit = Client.submit


def die_if_asked(moment: str, op: str) -> None:
    """Die if the test has left a file for this moment and the operation's amount, but only once."""
    with suppress(FileNotFoundError):
        Path(f"die-{moment}-{op.split()[-1]}").unlink()
        os.kill(os.getpid(), signal.SIGKILL)


def perilous_submit(client: Client, op: str, **options: Any) -> Receipt:
    die_if_asked("before", op)
    receipt = submit(client, op, **options)
    die_if_asked("after", op)
    return receipt


mock.patch.object(Client, "submit", perilous_submit).start()
