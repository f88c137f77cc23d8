//go:build linux

package contract

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"time"
)

// replyPatience is how long a job waits for replies to its URL before it sends the request again.
const replyPatience = 5 * time.Second

// A requestBody is the body of POST /request. It also holds the identity in a response.
type requestBody struct {
	ID        []uint64 `json:"id,omitempty"`
	Session   uint64   `json:"session,omitempty"`
	Since     uint64   `json:"since,omitempty"`
	Data      string   `json:"data"`
	ClientURL string   `json:"client_url,omitempty"`
}

func postRequest(ctx context.Context, to endpoint, s submission) answer { return to.order(ctx, s, "") }

func (e endpoint) order(ctx context.Context, s submission, replyURL string) answer {
	o := requestBody{Session: s.Session, Since: s.Since, Data: string(s.Op), ClientURL: replyURL}
	if client, err := strconv.ParseUint(s.Client, 10, 64); err == nil {
		o.ID = []uint64{client, s.Number}
	}
	body, err := json.Marshal(o)
	if err != nil {
		return failure(err)
	}

	a := e.call(ctx, "/request", body)
	if a.Request == "" || e.key != "" {
		return a
	}

	if err := json.Unmarshal([]byte(a.Request), &o); err != nil {
		return failure(err)
	}
	a.Request = submission{
		Client: strconv.FormatUint(o.ID[0], 10), Number: o.ID[1], Session: o.Session, Since: o.Since, Op: []byte(o.Data),
	}.stored()
	return a
}

// postWithURL names a client_url, and believes a result once enough servers have posted it there.
func postWithURL(ctx context.Context, to endpoint, s submission) answer {
	type reply struct {
		Index          int
		Status, Result string
		Proposal       struct{ ID json.RawMessage }
	}
	replies := make(chan reply, 64)
	path := "/" + rand.Text() // An earlier listener may have had the same port.
	listener := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var got reply
		isReply := r.URL.Path == path && json.NewDecoder(r.Body).Decode(&got) == nil
		if isReply && (got.Status == "OK" || got.Status == statusRefused) {
			replies <- got
		}
	}))
	defer listener.Close()

	a := to.order(ctx, s, listener.URL+path)
	if a.body.Status != "ACCEPTED" {
		return a
	}

	ctx, cancel := context.WithTimeout(ctx, min(to.timeout, replyPatience))
	defer cancel()
	senders := map[string]map[int]bool{}
	for {
		select {
		case <-ctx.Done():
			return a
		case r := <-replies:
			// The response to a repeat has no id if the client id of the first execution is not a number.
			var id []uint64
			if len(a.body.ID) > 0 && (json.Unmarshal(r.Proposal.ID, &id) != nil || !slices.Equal(id, a.body.ID)) {
				return failure(fmt.Errorf("a reply has the id %s, but the response has %v", r.Proposal.ID, a.body.ID))
			}

			if senders[r.Result] == nil {
				senders[r.Result] = map[int]bool{}
			}
			senders[r.Result][r.Index] = true
			if len(senders[r.Result]) == to.needed {
				refused := r.Status == statusRefused
				return answer{Verdict: executed, Result: r.Result, Message: a.Message, body: a.body, refused: refused}
			}
		}
	}
}
