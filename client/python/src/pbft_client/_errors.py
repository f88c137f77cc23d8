"""The exceptions of this package."""

from ._results import Answer, Receipt, SignedRequest

_REPLAYED = "this error is repeated from the first call with this idempotency key; to try again, use a new key"
_DO_NOT_REPEAT = ", and another call could execute the write twice, so pass this error's request to send instead"


class PbftError(Exception):
    """The base class of this package's exceptions. They can be pickled, together with their causes.

    The attribute `retryable` says whether the same call is safe to repeat, and may then succeed without anybody
    changing anything.
    """

    retryable = False

    def __reduce__(self) -> tuple[object, ...]:
        cause = self.__cause__ if isinstance(self.__cause__, PbftError) else None
        return _restore, (type(self), self.args), dict(vars(self), __cause__=cause)


def _restore(kind: type[PbftError], args: tuple[object, ...]) -> PbftError:
    return kind.__new__(kind, *args)


class ConfigError(PbftError):
    """The configuration, the key or an option is unusable."""


class VerificationError(PbftError):
    """A document is malformed, or its signatures do not prove what it claims."""


class UnknownSignersError(VerificationError):
    """No proofs lead from the client's configuration to those who have answered."""


class UnavailableError(PbftError):
    """No verified answer arrived in time, or the client was closed. The message says what each endpoint did."""

    retryable = True


class OutdatedConfigError(UnavailableError):
    """The replicas keep answering with keys to which no proofs lead, as after a seal. Get the current pbft.yaml."""

    retryable = False


class ApplicationError(PbftError):
    """The application has refused an operation. The attribute `outcome` is the receipt or the answer that says so."""

    def __init__(self, message: str, outcome: Receipt | Answer) -> None:
        super().__init__(message)
        self.outcome = outcome


class ConditionError(ApplicationError):
    """An atomic operation has changed nothing, because a condition did not hold, or an add would fall below its min.

    Either the attribute `condition` or the attribute `step` is the index of the cause, and the other is None. The
    attribute `key` is the key of that condition or step.
    """

    def __init__(
        self, outcome: Receipt | Answer, condition: int | None = None, step: int | None = None, key: str | None = None
    ) -> None:
        where = "" if key is None else f", on the key {key!r},"
        cause = f"condition {condition}{where} does not hold"
        if step is not None:
            cause = f"step {step}{where} would fall below its min"

        super().__init__(explain_repeat(f"nothing has changed, because {cause}", outcome), outcome)
        self.condition = condition
        self.step = step
        self.key = key


class NoProofError(PbftError):
    """The `proof` of a write was read, but the write could share its signatures. It has been executed."""


class LockedError(PbftError):
    """Somebody else holds a lock."""

    retryable = True


class LockLostError(PbftError):
    """A lock was not held to the end of its `with` statement, so somebody else may have had it in the meantime."""


class RefusedError(PbftError):
    """A quorum of the replicas, or every relay, has refused a call. Refusals are not signed.

    The attribute `code` is the name of a gRPC status code, such as UNAUTHENTICATED.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class NumberTakenError(PbftError):
    """Another request has used or closed this request's number, so it has not been executed, and never will be."""


class OtherHistoryError(PbftError):
    """A quorum has signed that a feed's position is not in the cluster's history, as after a restore."""


class UnknownOutcomeError(PbftError):
    """A request may or may not have been executed. It is safe to pass `request` to `Client.send` again.

    It is not `retryable` for a write with neither an idempotency key nor a chosen number, because the same call would
    make a second request. Nor is it if a quorum has refused the request, in which case you must fix the cause first.
    If `executed` is true, the replicas have proven that it was executed, and only its result is unknown.
    """

    executed = False

    def __init__(
        self, request: SignedRequest, cause: Exception, *, executed: bool = False, repeatable: bool = True
    ) -> None:
        name = f"request {request['number']} of {request['client']}"
        if executed:
            super().__init__(f"{name} was executed, so do not repeat it, but its result is not available: {cause}")
        else:
            super().__init__(f"the outcome of {name} is unknown{'' if repeatable else _DO_NOT_REPEAT}: {cause}")

        self.request = request
        self.executed = executed
        self.retryable = repeatable and (not isinstance(cause, PbftError) or cause.retryable)


def explain_repeat(problem: str, outcome: Receipt | Answer) -> str:
    """Say if an earlier call has caused the problem. Its cause may have been removed since."""
    return f"{problem} ({_REPLAYED})" if isinstance(outcome, Receipt) and outcome.repeated else problem


def unverified(error: VerificationError) -> VerificationError:
    """Return the error for a saved proof that is well-formed, but is not valid under the given file."""
    return VerificationError(f"{error}; if the cluster was sealed or restored, use the file from then")


def check(condition: object, problem: str) -> None:
    """Raise a VerificationError unless the condition holds."""
    if not condition:
        raise VerificationError(problem)
