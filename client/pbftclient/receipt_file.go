package pbftclient

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/wire"
)

// MaxReceipt is the maximum size of a receipt in JSON, in bytes. It is large enough for the JSON form of the largest
// response that a client accepts from a replica.
const MaxReceipt = 96 << 20

// maxCommas is the maximum number of commas in a receipt, and is enough for the signatures of the largest cluster. It
// limits the number of JSON values, each of which takes far more memory than its text.
const maxCommas = 8 * config.MaxNodes

// MarshalReceipt returns a receipt as one line of JSON, as "pbft receipt" prints it and "pbft verify" reads it.
func MarshalReceipt(r *pbftv1.Receipt) ([]byte, error) { return wire.Marshaler{}.Marshal(r) }

// ParseReceipt decodes the JSON form of a receipt, which may come from an untrusted source. It also accepts the whole
// response to a call, a byte-order mark, and UTF-16. It does not check the signatures; [VerifyReceipt] does.
func ParseReceipt(text []byte) (*pbftv1.Receipt, error) {
	if len(text) > MaxReceipt {
		return nil, fmt.Errorf("it has more than %d bytes, which is too large for a receipt", MaxReceipt)
	}

	text = signedanswer.Unwrap(text)
	if n := bytes.Count(text, []byte(",")); n > maxCommas {
		return nil, fmt.Errorf("it has about %d values, but a receipt has at most %d signatures", n, config.MaxNodes)
	}

	r := &pbftv1.Receipt{}
	if err := (wire.Marshaler{}).Unmarshal(text, r); err != nil {
		if json.Valid(text) && bytes.Contains(text, []byte(pbftv1.Subject_SUBJECT_DATED_RECEIPT.String())) {
			return nil, errDatedReceipt
		}
		return nil, err
	}
	return r, nil
}
