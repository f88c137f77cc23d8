package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// maxAnswer is how much of a replica's response is read, in bytes.
const maxAnswer = 64 << 10

// orderRequest is the body of POST /request, with the fields in the order in which the original client sent them.
type orderRequest struct {
	ID        [2]uint64 `json:"id"`
	ClientURL string    `json:"client_url"`
	Timestamp float64   `json:"timestamp"`
	Data      string    `json:"data"`
}

// order sends a message to one replica, stamped with the time of this attempt. A permanent refusal is returned as an
// error with an exit code.
func (m *messenger) order(ctx context.Context, replica int, number uint64, data string) error {
	return m.post(ctx, replica, "/request", orderRequest{
		ID: [2]uint64{m.id, number}, ClientURL: m.url,
		Timestamp: float64(time.Now().UnixMicro()) / 1e6, Data: data,
	})
}

// complain asks every replica for a view change.
func (m *messenger) complain(ctx context.Context) {
	for i := range m.c.addrs {
		if ctx.Err() != nil {
			return
		}
		if err := m.post(ctx, i, "/view_change_request", map[string]string{"action": "view change"}); err != nil {
			m.logf("view change request to replica %d sent fail: %v", i, err)
		} else {
			m.logf("view change request to replica %d sent successfully", i)
		}
	}
}

// post sends JSON to a replica. A permanent refusal is an error with an exit code.
func (m *messenger) post(ctx context.Context, replica int, path string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	scheme := "http"
	if m.c.cfg.Keyed() {
		scheme = "https"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+"://"+m.c.addrs[replica]+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	answer, err := m.http.Do(r)
	if err != nil {
		if inner := (*url.Error)(nil); errors.As(err, &inner) {
			err = inner.Err // The outer error only repeats the method and the URL.
		}
		return fmt.Errorf("replica %d at %s: %w", replica, m.c.addrs[replica], err)
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(answer.Body, maxAnswer)) // Part of a message is better than none.
	if answer.StatusCode/100 == 2 {
		return nil
	}
	var said struct{ Message string }
	_ = json.Unmarshal(text, &said) // Other programs may answer with plain text.
	err = fmt.Errorf("replica %d at %s answered %s: %s", replica, m.c.addrs[replica], answer.Status,
		printable(cmp.Or(said.Message, strings.TrimSpace(string(text)))))
	if code := refusals[answer.StatusCode]; code > 0 {
		return coded{error: err, code: code}
	}
	return err
}

// refusals maps the HTTP status of each permanent refusal to an exit code.
var refusals = map[int]int{
	http.StatusConflict:              exitReused,
	http.StatusGone:                  exitExpired,
	http.StatusBadRequest:            exitRefused,
	http.StatusForbidden:             exitRefused,
	http.StatusRequestEntityTooLarge: exitRefused,
}
