package request

import (
	"math"
	"time"
)

// A client reports that an earlier request has waited for a long time in the ClientTime of its next one, where its
// signature keeps the primary from removing the report (docs/internals/flow-control.md#long-waits). The value is a NaN
// with the milliseconds in its low 32 bits, so whoever does not know about reports takes it for a request without a
// time.
const waitTag = 0x7ff9 << 48

// A Wait is a client's claim that one of its requests took so long. It has no effect on the replicated state.
type Wait struct {
	Client string
	Took   time.Duration
}

// EncodeWait returns the ClientTime that reports a wait.
func EncodeWait(took time.Duration) uint64 {
	return waitTag | uint64(min(max(took.Milliseconds(), 0), math.MaxUint32))
}

// DecodeWait returns the wait that a ClientTime reports, if any.
func DecodeWait(clientTime uint64) (took time.Duration, ok bool) {
	if clientTime&^math.MaxUint32 != waitTag {
		return 0, false
	}
	return time.Duration(clientTime&math.MaxUint32) * time.Millisecond, true
}
