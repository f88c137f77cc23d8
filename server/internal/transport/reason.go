package transport

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// Reason says why a peer's message was refused.
type Reason uint8

// Values of Reason.
const (
	Malformed    Reason = iota // the message is not valid protobuf, or a field is out of range
	TooLarge                   // the message is larger than its kind allows, or has too many entries
	BadBatch                   // a batch's header and body disagree, or one of its groups is invalid
	BadGroup                   // a relayed group is invalid
	BadSignature               // a signature, possibly a nested one, is invalid
	WrongSender                // the message names a sender other than the peer
	WrongEpoch                 // the frame belongs to another epoch
	NotSupported               // this version does not support the message's kind
	NotAllowed                 // as far as this replica knows, the client has no right to submit a relayed group
	numReasons
)

var reasonNames = [numReasons]string{
	"malformed", "too_large", "bad_batch", "bad_group", "bad_signature",
	"wrong_sender", "wrong_epoch", "not_supported", "not_allowed",
}

// String returns the name under which the reason appears in metrics and logs.
func (r Reason) String() string {
	if r >= numReasons {
		return "unknown"
	}
	return reasonNames[r]
}

// faulty reports whether a refusal for this reason shows that the peer is faulty. A correct peer may be in another
// epoch, run a newer version, or have executed more or fewer grants.
func (r Reason) faulty() bool { return r != WrongEpoch && r != NotSupported && r != NotAllowed }

// rejection is the error for a refused message.
type rejection struct {
	reason Reason
	err    error
}

func (r *rejection) Error() string { return r.err.Error() }

// reasonOf classifies the error for a refused message. A decoding error counts as TooLarge if a limit was exceeded, and
// as Malformed otherwise.
func reasonOf(err error) Reason {
	var r *rejection
	var limit *protobuf.LimitError
	switch {
	case errors.As(err, &r):
		return r.reason
	case errors.As(err, &limit):
		return TooLarge
	}
	return Malformed
}

func reject(r Reason, format string, args ...any) error {
	return &rejection{reason: r, err: fmt.Errorf(format, args...)}
}
