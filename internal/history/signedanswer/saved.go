package signedanswer

import (
	"encoding/json"

	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// Unwrap returns the JSON in a saved file as UTF-8. If the file holds the whole response to a call, Unwrap returns only
// the answer or the receipt in it.
func Unwrap(file []byte) []byte {
	text := keys.DecodeText(file)
	var has struct{ Answer, Receipt *json.RawMessage }
	_ = json.Unmarshal(text, &has) // Parsing the proof reports any error.
	switch {
	case has.Answer != nil:
		return *has.Answer
	case has.Receipt != nil:
		return *has.Receipt
	}
	return text
}
