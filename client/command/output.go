package command

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
)

// print writes to standard output.
func (p *program) print(b []byte) error {
	if _, err := p.stdout.Write(b); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}
	return nil
}

// report prints a command's result: value as JSON if asJSON is set, and text otherwise.
func (p *program) report(asJSON bool, value any, text []byte) error {
	if asJSON {
		return cli.WriteJSON(p.stdout, value)
	}
	return p.print(text)
}

// invalidJSON is the output for a file that has failed verification.
type invalidJSON struct {
	Valid bool   `json:"valid"` // Valid is false.
	Error string `json:"error"` // Error says why.
}

// reportInvalid returns err, the reason why a file has failed verification. If asJSON is set, it also prints the
// verdict.
func (p *program) reportInvalid(asJSON bool, err error) error {
	verdict := invalidJSON{Error: err.Error()}
	return cmp.Or(p.report(asJSON, verdict, nil), err)
}

// resultJSON holds an application's result in JSON output. The text is omitted unless the result is valid UTF-8.
type resultJSON struct {
	Text   *string `json:"result,omitempty"`
	Base64 *string `json:"result_base64,omitempty"`
	// Digest replaces the result if that is no longer kept, or a receipt lacks it.
	Digest string `json:"result_digest,omitempty"`

	// Beginning holds the first bytes of a result that is gone. If they show an error, the result has them too.
	Beginning       *string `json:"result_beginning,omitempty"`
	BeginningBase64 []byte  `json:"result_beginning_base64,omitempty"`
}

// addBeginning adds what an idempotency key has kept of a result that is gone. An error also stays in the usual fields,
// where scripts look for it.
func (j *resultJSON) addBeginning(r *pbftclient.Result) {
	if len(r.Beginning) == 0 {
		return
	}

	if len(r.Value) > 0 {
		j.Text = cli.Text(r.Value)
		j.Base64 = new(base64.StdEncoding.EncodeToString(r.Value))
	}
	j.Beginning = cli.Text(idempotency.WholeCharacters(r.Beginning))
	j.BeginningBase64 = r.Beginning
}

// resultAsJSON returns a result for JSON output. If the result is gone, its digest is shown instead.
func resultAsJSON(value []byte, gone bool, digest []byte) resultJSON {
	if gone {
		return resultJSON{Digest: hex.EncodeToString(digest)}
	}
	return resultJSON{Text: cli.Text(value), Base64: new(base64.StdEncoding.EncodeToString(value))}
}

// nameJSON names an executed request in JSON output, as the receipt command takes it. It is empty if there is none.
type nameJSON struct {
	Client string  `json:"client,omitempty"`
	Number *uint64 `json:"number,omitempty"`
}

// executedJSON is the output of a command that has written to a store.
type executedJSON struct {
	// Status is "executed".
	Status string `json:"status"`
	nameJSON
	// Repeated is true if an earlier command with the same idempotency key has made the write.
	Repeated *bool `json:"repeated,omitempty"`
	// Deleted counts the keys that a deletion has removed.
	Deleted *int64 `json:"deleted,omitempty"`
	// Value is the sum, unless the addition was refused. Many parsers would round it if it were a number.
	Value string `json:"value,omitempty"`
}

// requestJSON is the output of submit --json and outcome --json.
type requestJSON struct {
	// Status is "executed", "read", "not_executed", "expired" or "unknown".
	Status string  `json:"status"`
	Client string  `json:"client"`
	Number *uint64 `json:"number,omitempty"`
	// N is the batch that executed the request.
	N uint64 `json:"n,omitempty"`
	// Lost is true if the request can never be executed.
	Lost bool `json:"lost,omitempty"`
	// Repeated is true if an earlier command with the same idempotency key has executed the operation.
	Repeated *bool `json:"repeated,omitempty"`
	// Refused is true, in the output of submit, if the application has refused the operation.
	Refused bool `json:"refused,omitempty"`
	retryJSON
	resultJSON
}
