"""The words that the library looks for in results and refusals. No other module may search a message.

Results are replicated, so their words are frozen with each version of the rules. They must never change here either.
"""

import re

ERROR = b"ERROR"  # By convention, this begins the result of an operation that the application has refused.

# The replicas give these results to a request that is ordered as a read (docs/internals/encoding.md).
READ_MARK = b"ERROR pbft read: "
READ_WRITES = READ_MARK + b"the operation would write"
READ_AGAIN = READ_MARK + b"the batch is full"
READ_UNSUPPORTED = READ_MARK + b"the application does not tell reads from writes"

FAILED_READ = b"ERROR the application failed to answer this read"  # The application has panicked.

# The application kv gives these results.
UNMET = re.compile(rb'(?:{"status":")?(MISMATCH|NOT_FOUND|BELOW_MIN)')
KV_AGAIN = b"ERROR the values of this batch have 16777216 bytes already: ask again, under a new number"
LIST_NEEDS_JSON = b"ERROR a key in this list contains a space"
REFUSED_STEP = re.compile(rb"ERROR steps\[(\d+)]: (.*)", re.DOTALL)
# Rules that precede the JSON form take it for a malformed text command.
LACKS_JSON = re.compile(rb"ERROR (the command needs a key: put|unknown command: put|the key has )")
# All later rules refuse a field in one of these two ways until a version introduces it.
LACKS_FIELD = re.compile(rb'ERROR (\w+\[\d+]: )?(field "\w+": no (operation|step)|\w+ has no field ")')

# This is the reason in the details of a refusal. A relay passes on only the message, which therefore has it too.
KEYS_FULL = "IDEMPOTENCY_KEYS_FULL"
