//go:build linux

package contract

import (
	"context"
	"encoding/json"
	"fmt"
)

// An automatic caller sends only its operation. It stores a request as the submission that an answer has told it to
// retry, so it has nothing to store in advance.
type automatic struct {
	post    poster
	proxied bool
}

func (automatic) prepare(_ context.Context, j *job) answer {
	return answer{Verdict: unknown, Request: j.stored}
}

func (c automatic) send(ctx context.Context, j *job) answer {
	s := submission{Op: []byte(j.op)}
	if j.stored != "" {
		if err := json.Unmarshal([]byte(j.stored), &s); err != nil {
			return failure(err)
		}
	}

	to := j.replica()
	if c.proxied {
		to = j.proxy()
	}
	a := c.post(ctx, to, s)

	if j.stored != "" {
		a.Request = j.stored
		return a
	}

	if a.invitesRepeat && a.Request != "" && j.lab.mix == current() {
		return failure(fmt.Errorf("the answer invites a second write: %s", a.Message))
	}

	// Until the job has seen the server's answer, it knows of no identity under which to ask for this write.
	j.untraceable++
	a.traced = !a.broken
	return a
}

// stored returns a submission in the form that an automatic caller stores.
func (s submission) stored() string {
	text, _ := json.Marshal(s) // This type can always be encoded.
	return string(text)
}
