package request

import "time"

// Jobs that ask for a client id's next number at the same time all get the same answer. A job can therefore ask
// GetClientInfo to reserve a number, which the replica gives to no other job. A reservation binds nobody and proves
// nothing, so it travels as gRPC metadata.
const (
	// ReserveHeader asks for a number. Its value is a [Purpose].
	ReserveHeader = "pbft-reserve"
	// ReservedTrailer holds the number in decimal, if the replica has reserved one.
	ReservedTrailer = "pbft-reserved"
)

// The response of GetClientInfo also has one of these trailers, by which a proxy foresees a refusal.
const (
	// SpareIDsTrailer holds the number of further client ids that the caller may use, in decimal.
	SpareIDsTrailer = "pbft-spare-ids"
	// ReadOnlyTrailer is present if the caller may not submit under the client id.
	ReadOnlyTrailer = "pbft-read-only"
)

// A Purpose says what a number is reserved for.
type Purpose string

const (
	// ToSend is for a request that is sent at once, and gets another number if it loses this one.
	ToSend Purpose = "send"
	// ToStore is for a request that may be sent much later, and cannot change its number.
	ToStore Purpose = "store"
)

// FirstNumber returns the number at which a new client id begins.
//
// It normally comes from the clock, so that no number is reused after the replicas have forgotten a client. It is
// rounded down to about an hour, so that programs that share the id start at about the same number. Signed requests
// that are stored count from 0, because scripts may go on with small numbers of their own after "pbft sign".
func FirstNumber(purpose Purpose, signed bool) uint64 {
	const span = 1 << 32 // in microseconds

	if purpose == ToStore && signed {
		return 0
	}
	return uint64(time.Now().UnixMicro()) / span * span
}
