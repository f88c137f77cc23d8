"""The exceptions of this package."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._key import SignedRequest


class PbftError(Exception):
    """The base class of this package's exceptions."""


class ConfigError(PbftError):
    """The configuration, the key or an option is unusable."""


class VerificationError(PbftError):
    """A document is malformed, or its signatures do not prove what it claims."""


class UnavailableError(PbftError):
    """No verified answer arrived in time, or the client was closed. The message says what each endpoint did."""


class RefusedError(PbftError):
    """A quorum of the replicas, or every relay, has refused a call. Refusals are not signed.

    The attribute `code` is the name of a gRPC status code, such as PERMISSION_DENIED.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class NumberTakenError(PbftError):
    """A receipt proves that another operation has used the request's number, so the request will never be executed."""


class UnknownOutcomeError(PbftError):
    """A request may or may not have been executed. It is safe to pass `request` to `Client.send` again."""

    def __init__(self, request: SignedRequest, cause: Exception) -> None:
        super().__init__(f"the outcome of request {request['number']} of {request['client']} is unknown: {cause}")
        self.request = request


def check(condition: object, problem: str) -> None:
    """Raise a VerificationError unless the condition holds."""
    if not condition:
        raise VerificationError(problem)
