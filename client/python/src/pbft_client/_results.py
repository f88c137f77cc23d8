"""The records that calls return, and that errors carry."""

from dataclasses import dataclass, field
from typing import NotRequired, TypedDict


def as_text(data: bytes, attribute: str) -> str:
    """Decode an attribute. Replacing bytes that are not UTF-8 would damage a value that is stored again."""
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        error.reason += f"; use the bytes in the attribute {attribute}"
        raise


class SignedRequest(TypedDict):
    """A request that is executed at most once, however often it is sent. It can be stored as JSON."""

    client: str
    number: int
    session: int
    op: str
    """The operation, in base64."""
    signature: str
    since: NotRequired[int]
    """A batch that preceded the request, so that its outcome can be proven without any older history."""
    idempotency_key: NotRequired[str]


@dataclass(frozen=True)
class Receipt:
    """The verified statement of f+1 voters that a request was executed."""

    client: str
    number: int
    kind: int
    """1 for an operation of the application, 2 for a read that was ordered, and 3 for an administrator's request."""
    op: bytes
    result: bytes | None
    """The result, unless it is gone. See `beginning`."""
    batch: int
    """The batch that executed the request."""
    epoch: int
    signers: tuple[int, ...]
    proof: str = field(repr=False)
    """The receipt as JSON, for `verify_receipt` and `pbft verify`.

    Reading it raises a NoProofError if the write could share its signatures with others. See the option `service`.
    """
    repeated: bool = False
    """Whether an earlier call with the same idempotency key has executed the operation. The receipt is that call's.

    If the history no longer has that receipt, `proof` holds a signed answer instead, for `verify_answer`.
    """
    beginning: bytes | None = None
    """The first 40 bytes of a result that is gone, if its idempotency key has kept them.

    If they are those of an ERROR, `result` has them too, followed by a remark that the rest is gone.
    """

    @property
    def text(self) -> str | None:
        """The result as text. It raises a UnicodeDecodeError if that is not UTF-8."""
        return None if self.result is None else as_text(self.result, "result")


@dataclass(frozen=True)
class Answer:
    """The verified result of a read. It reflects every write that was answered before the read began."""

    result: bytes
    batch: int
    """A batch that a correct signer had executed."""
    epoch: int
    signers: tuple[int, ...]
    proof: str = field(repr=False)
    """The signed document as JSON, for `verify_answer` and `pbft verify`."""
    op: bytes = b""
    """The operation that was read."""
    subject: str = "SUBJECT_READ"
    """What was asked. A saved answer may have another subject, such as a page of a feed."""

    @property
    def text(self) -> str:
        """The result as text. It raises a UnicodeDecodeError if that is not UTF-8."""
        return as_text(self.result, "result")
