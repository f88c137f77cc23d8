"""Questions and their signed answers, as docs/internals/answers.md defines them."""

import enum
import os
import secrets
import time
from dataclasses import dataclass, field, replace

from ._config import Config, as_config
from ._crypto import digest, tagged
from ._encoding import sized, to_base64, u8, u32, u64
from ._errors import UnknownSignersError, VerificationError, check, unverified
from ._feed import PageState
from ._key import OPERATION, READ, TOKEN_LIFETIME, Key, sign_token
from ._members import Members, max_faulty, quorum
from ._message import Message, to_json
from ._proof import with_chain
from ._reads import answer_in
from ._receipt import check_saved_receipt
from ._results import Answer
from ._saved import is_answer, parse_saved


class Subject(enum.IntEnum):
    UNSPECIFIED = 0
    READ = 1
    NUMBERS = 2
    LOG = 3
    EVENTS = 4
    RECEIPT = 5
    OUTCOME = 6
    PROGRESS = 7
    KEY = 8
    CHANGES = 9
    STATE = 10
    POSITION = 11
    GROUP = 12
    DATED_RECEIPT = 13
    WRITES = 14


SUBJECTS = [f"SUBJECT_{subject.name}" for subject in Subject]


@dataclass(frozen=True)
class Question:
    subject: Subject
    op: bytes
    number: int = 0
    nonce: bytes = field(default_factory=lambda: secrets.token_bytes(16))
    needs_proof: bool = True  # Whether the answer's `proof` is of use to anybody.

    async def encode(self, cluster: bytes, key: Key | None) -> dict[str, object]:
        """Return the body of a call to /v1/prove."""
        audience = digest("question", cluster, u8(self.subject), self.nonce, u64(self.number), self.op)
        return {
            "subject": SUBJECTS[self.subject],
            "op": to_base64(self.op),
            "number": self.number,
            "nonce": to_base64(self.nonce),
            "token": await sign_token(key, cluster, audience, int(time.time()) + TOKEN_LIFETIME) if key else "",
        }


def verify_answer(config: Config | str | os.PathLike[str], text: str | bytes) -> Answer:
    """Check the saved proof of a read without the cluster. Raise a VerificationError unless it is valid.

    The result was true at some time, but may not be any more. Check that `op` and `subject` are what you expect.
    """
    document = parse_saved(text)
    if not is_answer(document):  # The proof of a read that had to be ordered is a receipt.
        r = check_saved_receipt(config, document)
        result = answer_in(r.result) if r.result and r.kind == READ else r.result
        if result is None or r.kind not in (OPERATION, READ):
            raise VerificationError("it is a receipt that does not hold the result of an operation")
        return Answer(result, r.batch, r.epoch, r.signers, r.proof, r.op)

    subject, nonce = Subject(document.choice("subject", SUBJECTS)), document.binary("nonce")
    check(subject not in (Subject.UNSPECIFIED, Subject.RECEIPT), f"no answer has the subject {SUBJECTS[subject]}")
    check(len(nonce) == 16, f"the nonce must have 16 bytes, got {len(nonce)}")
    question = Question(subject, document.binary("op"), nonce=nonce)
    members = Members.of(as_config(config)).follow_saved(document)
    try:
        answer = check_answer(members, document, question, document.string("caller"))
    except VerificationError as error:
        raise unverified(error) from None
    return replace(answer, proof=with_chain(answer.proof, to_base64(document.binary("chain"))))


def _one_correct_signer_suffices(subject: Subject, result: bytes) -> bool:
    """Report whether a statement stays true for ever, or can only make a mirror copy afresh."""
    if subject in (Subject.LOG, Subject.EVENTS, Subject.STATE, Subject.POSITION, Subject.WRITES):
        return result[:1] == u8(PageState.ENTRIES)
    if subject == Subject.CHANGES:
        return result[:1] in (u8(PageState.ENTRIES), u8(PageState.GAP))
    return subject in (Subject.OUTCOME, Subject.PROGRESS, Subject.GROUP)


def check_answer(members: Members, document: Message, question: Question, name: str) -> Answer:
    """Check that a document, whose chain has been followed, answers the question that the named client asked."""
    cluster, subject, nonce, op = members.cluster, question.subject, question.nonce, question.op
    epoch, voters = document.uint("epoch"), document.uint("voters")
    caller, result = document.string("caller"), document.binary("result")
    if document.binary("cluster_id") != cluster:
        raise UnknownSignersError("the answer belongs to another cluster")
    check(document.binary("nonce") == nonce, "the answer has another nonce, so it may be stale")
    check((document.choice("subject", SUBJECTS), document.binary("op")) == (subject, op), "it answers another question")
    check(caller in ("", name), f'the answer is meant for a caller other than "{name}"')
    voters_digest = members.voters_digest
    if (voters, document.binary("voters_digest")) != (len(members.voters), voters_digest):
        raise UnknownSignersError(
            f"no proofs lead to the voters of epoch {epoch}: they are being withheld, or you need the current pbft.yaml"
        )

    digests = digest("value", cluster, op) + digest("value", cluster, result)
    signers = u64(epoch) + u32(voters) + voters_digest
    statement = tagged("answer", cluster, signers, u8(subject), nonce, sized(caller), digests)
    needed = max_faulty(len(members.keys)) + 1 if _one_correct_signer_suffices(subject, result) else quorum(voters)
    valid = members.signatures(document, needed, lambda s: statement + u64(s.uint("n")) + u64(s.uint("time_us")))
    valid = {i: signature for i, signature in valid.items() if i in members.voters}

    batch = sorted((s.uint("n") for s in valid.values()), reverse=True)[max_faulty(voters)]
    if not question.needs_proof:
        return Answer(result, batch, epoch, tuple(valid), "", op, SUBJECTS[subject])

    proof = dict(cluster_id=cluster, epoch=epoch, voters=voters, subject=SUBJECTS[subject], nonce=nonce, caller=caller)
    proof.update(op=op, result=result, voters_digest=voters_digest)
    proof["signatures"] = [
        {"replica": i, "n": s.uint("n"), "time_us": s.uint("time_us"), "signature": s.binary("signature")}
        for i, s in valid.items()
    ]
    return Answer(result, batch, epoch, tuple(valid), to_json(proof), op, SUBJECTS[subject])
