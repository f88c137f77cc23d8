"""A client for a PBFT cluster that trusts no single replica, and no relay.

    with Client("pbft.yaml", "alice.pem") as client:
        client.put("colour", "green")
        print(client.get("colour"))

Failed attempts are logged to the logger "pbft_client", at the level INFO, and a stalled feed at WARNING.
"""

from ._answer import verify_answer
from ._atomic import AtomicResult, Condition, Step
from ._client import AsyncClient, Client
from ._config import Config, Replica
from ._errors import (
    ApplicationError,
    ConditionError,
    ConfigError,
    LockedError,
    LockLostError,
    NoProofError,
    NumberTakenError,
    OtherHistoryError,
    OutdatedConfigError,
    PbftError,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
    VerificationError,
)
from ._feed import Event, Gap, LogEntry
from ._history import Change, End, Progress
from ._key import Key
from ._lock import AsyncLock, Lock
from ._mirror import Delete, Put, Reset, Synced
from ._page import Page
from ._receipt import verify_receipt
from ._results import Answer, Receipt, SignedRequest

__all__ = [
    "Answer",
    "ApplicationError",
    "AsyncClient",
    "AsyncLock",
    "AtomicResult",
    "Change",
    "Client",
    "Condition",
    "ConditionError",
    "Config",
    "ConfigError",
    "Delete",
    "End",
    "Event",
    "Gap",
    "Key",
    "Lock",
    "LockLostError",
    "LockedError",
    "LogEntry",
    "NoProofError",
    "NumberTakenError",
    "OtherHistoryError",
    "OutdatedConfigError",
    "Page",
    "PbftError",
    "Progress",
    "Put",
    "Receipt",
    "RefusedError",
    "Replica",
    "Reset",
    "SignedRequest",
    "Step",
    "Synced",
    "UnavailableError",
    "UnknownOutcomeError",
    "VerificationError",
    "verify_answer",
    "verify_receipt",
]
