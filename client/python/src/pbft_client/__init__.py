"""A client for a PBFT cluster that trusts no single replica, and no relay.

    with Client("pbft.yaml", "alice.pem") as client:
        client.submit("put colour green")
        print(client.read("get colour").text)

Failed attempts are logged to the logger "pbft_client", at the level INFO.
"""

from ._answer import Answer
from ._client import Client
from ._config import Config, Replica
from ._errors import (
    ConfigError,
    NumberTakenError,
    PbftError,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
    VerificationError,
)
from ._feed import Event, Gap, LogEntry
from ._key import Key, SignedRequest
from ._receipt import Receipt, verify_receipt

__all__ = [
    "Answer",
    "Client",
    "Config",
    "ConfigError",
    "Event",
    "Gap",
    "Key",
    "LogEntry",
    "NumberTakenError",
    "PbftError",
    "Receipt",
    "RefusedError",
    "Replica",
    "SignedRequest",
    "UnavailableError",
    "UnknownOutcomeError",
    "VerificationError",
    "verify_receipt",
]
