"""The bytes of a group, and the answer that proves its results, as docs/internals/answers.md defines them."""

from collections.abc import Sequence
from typing import NamedTuple

from ._answer import Question, Subject
from ._crypto import digest
from ._encoding import Reader, sized, u8, u64
from ._errors import check
from ._request import Operation, group_bytes


class Group(NamedTuple):
    """Writes in the order of their numbers."""

    client: str
    session: int  # The named session.
    operations: Sequence[Operation]

    @property
    def signed_session(self) -> bytes:
        return u64(self.session << 32)

    def encode(self) -> bytes:
        return group_bytes(self.client, self.signed_session, self.operations)

    def question(self) -> Question:
        numbers = b"".join(u64(operation.number) for operation in self.operations)
        op = self.signed_session + sized(self.client) + numbers
        return Question(Subject.GROUP, op, nonce=bytes(16), needs_proof=False)

    def executed(self, cluster: bytes, statement: bytes, results: Sequence[bytes]) -> tuple[int, dict[int, bytes]]:
        """Return the batch in the result of a verified answer, and by number the results that it proves to be ours."""
        entries = Reader(statement)
        batch = entries.uint(8)
        ours = {operation.number: operation for operation in self.operations}

        proved = {}
        for result in results:
            number, request, hashed = entries.uint(8), entries.take(32), entries.take(32)
            check(hashed == digest("value", cluster, result), "a result of the group is not the one that was signed")
            own = ours.get(number)
            if own and request == digest("request", cluster, u8(own.kind), own.op):
                proved[number] = result
        check(entries.offset == entries.size, "the response lacks some results of the group")
        return batch, proved
