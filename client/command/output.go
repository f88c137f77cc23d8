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

// reportInvalid returns err, the reason why a file has failed verification. If asJSON is set, it also prints the
// verdict.
func (p *program) reportInvalid(asJSON bool, err error) error {
	verdict := struct {
		Valid bool   `json:"valid"`
		Error string `json:"error"`
	}{Error: err.Error()}
	return cmp.Or(p.report(asJSON, verdict, nil), err)
}

// resultJSON holds an application's result in JSON output. The text is omitted unless the result is valid UTF-8.
type resultJSON struct {
	Text   *string `json:"result,omitempty"`
	Base64 *string `json:"result_base64,omitempty"`
	Digest string  `json:"result_digest,omitempty"` // Digest replaces the others if the result is no longer kept.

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
	Status string `json:"status"`
	nameJSON
	Repeated *bool  `json:"repeated,omitempty"`
	Deleted  *int64 `json:"deleted,omitempty"`
	Value    string `json:"value,omitempty"` // Value is a sum, which many parsers of JSON would round if it were a number.
}

// requestJSON is the output of submit --json and outcome --json.
type requestJSON struct {
	Status   string  `json:"status"` // Status is executed, read, unknown, expired or not_executed.
	Client   string  `json:"client"`
	Number   *uint64 `json:"number,omitempty"`
	N        uint64  `json:"n,omitempty"`
	Lost     bool    `json:"lost,omitempty"`     // Lost is set if the request can never be executed.
	Repeated *bool   `json:"repeated,omitempty"` // Repeated is set if the request has an idempotency key.
	Refused  bool    `json:"refused,omitempty"`  // Refused is set if the application has refused the operation.
	retryJSON
	resultJSON
}
