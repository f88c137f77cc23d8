package op

import "fmt"

// Error is the reason why an operation failed. Its number is part of the encoding, but its text is not.
type Error uint8

// These errors have counterparts in etcd's package rpctypes, which the comments name.
const (
	OK                  Error = iota // The operation succeeded.
	ErrEmptyKey                      // ErrGRPCEmptyKey
	ErrKeyNotFound                   // ErrGRPCKeyNotFound
	ErrValueProvided                 // ErrGRPCValueProvided
	ErrLeaseProvided                 // ErrGRPCLeaseProvided
	ErrTooManyOps                    // ErrGRPCTooManyOps
	ErrDuplicateKey                  // ErrGRPCDuplicateKey
	ErrCompacted                     // ErrGRPCCompacted
	ErrFutureRevision                // ErrGRPCFutureRev
	ErrNoSpace                       // ErrGRPCNoSpace
	ErrLeaseNotFound                 // ErrGRPCLeaseNotFound
	ErrLeaseExists                   // ErrGRPCLeaseExist
	ErrLeaseTTLTooLarge              // ErrGRPCLeaseTTLTooLarge
	ErrPermissionDenied              // ErrGRPCPermissionDenied
)

// These errors have no counterparts in etcd. Their texts are meant for users.
const (
	ErrAgain Error = iota + 64
	ErrMalformed
	ErrTxnTooLarge
	ErrTooManyDeletes
	ErrTooManyCompares
	ErrTooManyBytes
	ErrLeaseFull
	ErrBadRaise
	ErrNoTimers
	ErrNoRoomToDelete
	ErrUnfinished
	ErrTooMuchWork
)

var errorTexts = map[Error]string{
	OK:                  "no error",
	ErrEmptyKey:         "key is not provided",
	ErrKeyNotFound:      "key not found",
	ErrValueProvided:    "a put that ignores the value must not have one",
	ErrLeaseProvided:    "a put that ignores the lease must not have one",
	ErrTooManyOps:       "too many operations in the transaction",
	ErrDuplicateKey:     "the transaction may write a key twice",
	ErrCompacted:        "the revision has been compacted",
	ErrFutureRevision:   "the revision is in the future",
	ErrNoSpace:          "the store is full",
	ErrLeaseNotFound:    "lease not found",
	ErrLeaseExists:      "the lease already exists",
	ErrLeaseTTLTooLarge: "the lease's TTL is too large",
	ErrPermissionDenied: "permission denied: this needs the key of a writer of the space, and to compact or to raise " +
		"the revision, of a space with --compact (see docs/spaces.md)",

	ErrAgain:     "the batch had no time left for this operation; submit it again",
	ErrMalformed: "the operation is not in the encoding of the etcd application; send it through `pbft serve --etcd`",
	ErrTxnTooLarge: fmt.Sprintf("a transaction may have at most %d levels of nesting and %d comparisons and "+
		"requests in all (%d before rules_version 3); split it", MaxTxnDepth, MaxExtendedEntries, MaxTxnEntries),
	ErrTooManyDeletes: fmt.Sprintf("a request may change at most %d keys; delete a larger range in several parts, "+
		"or raise rules_version to 3", MaxDeletedKeys),
	ErrTooManyCompares: fmt.Sprintf("the comparisons and overlapping deletions of a transaction may examine at most "+
		"%d keys; use smaller ranges, or raise rules_version to 3", MaxComparedKeys),
	ErrTooManyBytes: fmt.Sprintf("a request may compare or write at most %d MiB of keys and values; split it",
		MaxTouchedBytes>>20),
	ErrLeaseFull: fmt.Sprintf("a lease may have at most %d keys, whose names may take up %d MiB in all; use "+
		"several leases, or upgrade the proxy and raise rules_version to 3", MaxLeaseKeys, MaxLeaseKeyBytes>>20),
	ErrNoTimers: "leases need rules_version 2 or later; raise it as docs/upgrade.md describes",
	ErrBadRaise: fmt.Sprintf("the revision must be raised by at least 1, and to at most %d", int64(MaxRaisedRevision)),
	ErrNoRoomToDelete: "the store is too full to record this deletion; delete fewer keys at a time, with a few " +
		"seconds in between, or raise max_state_bytes",
	ErrUnfinished: "the comparisons need more time; submit the operation again with their progress",
	ErrTooMuchWork: fmt.Sprintf("a request may write at most %d records of %d MiB, keep %d MiB with ignore_value, "+
		"and delete ranges that overlap in %d keys; split it",
		MaxExtendedEntries, MaxRecordBytes>>20, MaxTouchedBytes>>20, MaxOverlap),
}

func (e Error) Error() string {
	if text, ok := errorTexts[e]; ok {
		return text
	}
	return fmt.Sprintf("error %d of the etcd application, which this release does not know; upgrade it", uint8(e))
}
