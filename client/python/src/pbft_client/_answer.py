"""Questions and their signed answers, as docs/internals/answers.md defines them."""

import enum
import json
import secrets
import time
from dataclasses import dataclass, field

from ._crypto import digest, tagged
from ._encoding import sized, to_base64, u8, u32, u64
from ._errors import check
from ._feed import PageState
from ._key import Key, sign_token
from ._members import Members, max_faulty, quorum
from ._message import Message
from ._proof import encode_chain

# A relay can repeat a question for this many seconds. It is also how far our clock may be behind.
_TOKEN_LIFETIME = 300


class Subject(enum.IntEnum):
    UNSPECIFIED = 0
    READ = 1
    NUMBERS = 2
    LOG = 3
    EVENTS = 4
    RECEIPT = 5


SUBJECTS = [f"SUBJECT_{subject.name}" for subject in Subject]


@dataclass(frozen=True)
class Question:
    subject: Subject
    op: bytes
    number: int = 0
    nonce: bytes = field(default_factory=lambda: secrets.token_bytes(16))

    def encode(self, cluster: bytes, key: Key | None) -> dict[str, object]:
        """Return the body of a call to /v1/prove."""
        audience = digest("question", cluster, u8(self.subject), self.nonce, u64(self.number), self.op)
        return {
            "subject": SUBJECTS[self.subject],
            "op": to_base64(self.op),
            "number": self.number,
            "nonce": to_base64(self.nonce),
            "token": sign_token(key, cluster, audience, int(time.time()) + _TOKEN_LIFETIME) if key else "",
        }


@dataclass(frozen=True)
class Answer:
    """The verified result of a read. It reflects every write that was answered before the read began."""

    result: bytes
    batch: int
    """A batch that a correct signer had executed."""
    epoch: int
    signers: tuple[int, ...]
    proof: str = field(repr=False)
    """The signed document as JSON, for `pbft verify`."""

    @property
    def text(self) -> str:
        """The result, decoded as UTF-8."""
        return self.result.decode(errors="replace")


def check_answer(members: Members, document: Message, question: Question, name: str) -> Answer:
    """Check that a document, whose chain has been followed, answers the question that the named client asked."""
    cluster, subject, nonce, op = members.cluster, question.subject, question.nonce, question.op
    epoch, voters = document.uint("epoch"), document.uint("voters")
    caller, result = document.string("caller"), document.binary("result")
    check(document.binary("cluster_id") == cluster, "the answer belongs to another cluster")
    check(document.binary("nonce") == nonce, "the answer has another nonce, so it may be stale")
    check((document.choice("subject", SUBJECTS), document.binary("op")) == (subject, op), "it answers another question")
    check(caller in ("", name), f'the answer is meant for a caller other than "{name}"')
    check(epoch >= members.epoch, f"the answer is from epoch {epoch}, but epoch {members.epoch} has begun")
    voters_digest = members.voters_digest
    check(
        (voters, document.binary("voters_digest")) == (len(members.voters), voters_digest),
        f"no proofs lead to the voters of epoch {epoch}: they are being withheld, or you need the current pbft.yaml",
    )

    # Entries never change, so one correct signer is enough for them.
    has_entries = subject in (Subject.LOG, Subject.EVENTS) and result[:1] == u8(PageState.ENTRIES)
    digests = digest("value", cluster, op) + digest("value", cluster, result)
    signers = u64(epoch) + u32(voters) + voters_digest
    statement = tagged("answer", cluster, signers, u8(subject), nonce, sized(caller), digests)
    needed = max_faulty(len(members.keys)) + 1 if has_entries else quorum(voters)
    valid = members.signatures(document, needed, lambda s: statement + u64(s.uint("n")) + u64(s.uint("time_us")))

    batch = sorted((s.uint("n") for s in valid.values()), reverse=True)[max_faulty(voters)]
    proof = dict(cluster_id=cluster, epoch=epoch, voters=voters, subject=SUBJECTS[subject], nonce=nonce, caller=caller)
    proof.update(op=op, result=result, chain=encode_chain(members.chain), voters_digest=voters_digest)
    proof["signatures"] = [
        {"replica": i, "n": s.uint("n"), "time_us": s.uint("time_us"), "signature": s.binary("signature")}
        for i, s in valid.items()
    ]
    return Answer(result, batch, epoch, tuple(valid), json.dumps(proof, default=to_base64))
