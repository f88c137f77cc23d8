package pbftclient

import (
	"errors"
	"fmt"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/wire"
)

// MaxReceipt is the maximum size of a receipt in JSON, in bytes. It is large enough for the JSON form of the largest
// response that a client accepts from a replica.
const MaxReceipt = 96 << 20

// MarshalReceipt returns a receipt as one line of JSON, as "pbft receipt" prints it and "pbft verify" reads it.
func MarshalReceipt(r *pbftv1.Receipt) ([]byte, error) { return wire.Marshaler{}.Marshal(r) }

// ParseReceipt decodes the JSON form of a receipt, which may come from an untrusted source. It also accepts the whole
// response to a call, a byte-order mark, and UTF-16. It does not check the signatures; [VerifyReceipt] does.
func ParseReceipt(text []byte) (*pbftv1.Receipt, error) {
	if len(text) > MaxReceipt {
		return nil, fmt.Errorf("it has more than %d bytes, which is too large for a receipt", MaxReceipt)
	}

	switch saved, err := signedanswer.ParseSaved(text); {
	case err != nil:
		return nil, err
	case saved.Receipt != nil:
		return saved.Receipt, nil
	case saved.Answer.GetSubject() == pbftv1.Subject_SUBJECT_DATED_RECEIPT:
		return nil, errDatedReceipt
	}
	return nil, errors.New(`it is a signed answer or evidence, not a receipt: check it with "pbft verify"`)
}
