//go:build linux

package contract

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// statusRefused marks an application's refusal in JSON, and in a gRPC error.
const statusRefused = "REFUSED"

// An endpoint is the replica or proxy that gets one JSON or gRPC call. The verdicts in this file follow the table
// "Results of requests" in the manual.
type endpoint struct {
	addr    string
	tls     *tls.Config
	timeout time.Duration
	key     string // key is the call's idempotency key, or "".

	needed int // needed is the number of equal replies to a URL that confirm a result.
}

// A responseBody holds the fields of all JSON responses that matter here.
type responseBody struct {
	Status, Result string
	ID             []uint64
	Final          bool
	Retry          json.RawMessage
	Repeated       bool
	Refused        bool
	IdempotencyKey string `json:"idempotency_key"`
}

func (j *job) proxy() endpoint {
	return endpoint{addr: j.lab.Endpoint(proxyHost), timeout: j.timeout, needed: 1}
}

// replica picks a different replica for each call, so that a retry cannot rely on what one gateway remembers.
func (j *job) replica() endpoint {
	l := j.lab
	i := (j.index + j.calls) % l.Replicas
	if i == l.avoided {
		i = (i + 1) % l.Replicas
	}
	return endpoint{addr: l.Endpoint(i), tls: l.tls, timeout: j.timeout, needed: 2}
}

// lookUpFirst sends a request only if a look-up leaves its outcome open.
func lookUpFirst(ctx context.Context, to endpoint, s submission) answer {
	op := base64.URLEncoding.EncodeToString(s.Op)
	a := to.call(ctx, fmt.Sprintf("/v1/clients/%s/outcomes/%d?session=%d&op=%s", s.Client, s.Number, s.Session, op), nil)
	switch {
	case a.Verdict == failed:
		return a
	case a.body.Status == "REPLY_STATUS_OK":
		a.refused = a.body.Refused
		return a.decoded()
	case a.body.Final:
		return answer{Verdict: never, Message: a.Message}
	}
	return postJSON(ctx, to, s)
}

func postJSON(ctx context.Context, to endpoint, s submission) answer {
	body, err := json.Marshal(s)
	if err != nil {
		return failure(err)
	}
	return to.submit(ctx, body)
}

func (e endpoint) submit(ctx context.Context, body []byte) answer {
	return e.call(ctx, "/v1/submit", body).decoded()
}

// decoded returns the answer of a route whose results are in base64.
func (a answer) decoded() answer {
	result, err := base64.StdEncoding.DecodeString(a.Result)
	if err != nil {
		return failure(err)
	}
	a.Result = string(result)
	return a
}

// call makes a POST, or a GET if body is nil. The answer's message begins with the HTTP status, if there is one, and
// its request holds whatever the server has supplied for a retry.
func (e endpoint) call(ctx context.Context, path string, body []byte) answer {
	url := "http://" + e.addr + path
	if e.tls != nil {
		url = "https://" + e.addr + path
	}
	method := http.MethodPost
	if body == nil {
		method = http.MethodGet
	}

	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return failure(err)
	}
	// The server is the one to time out, so that its own answer is tested.
	request.Header.Set("Grpc-Timeout", fmt.Sprintf("%dm", e.timeout.Milliseconds()))
	if e.key != "" {
		request.Header.Set("Idempotency-Key", e.key)
	}

	client := http.Client{Transport: &http.Transport{TLSClientConfig: e.tls, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return answer{Verdict: unknown, Message: err.Error(), broken: true}
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return answer{Verdict: unknown, Message: err.Error(), broken: true}
	}

	a := answer{Verdict: failed, Message: fmt.Sprintf("%s: %s", response.Status, bytes.TrimSpace(text))}
	if err := json.Unmarshal(text, &a.body); err != nil {
		return failure(err)
	}

	switch response.StatusCode {
	case http.StatusOK:
		a.Verdict = executed
		a.Result = a.body.Result
		if a.body.Status == "ACCEPTED" {
			a.Verdict = unknown
			a.Request = string(text)
		}
	case http.StatusPreconditionFailed:
		if a.refused = a.body.Status == statusRefused; a.refused {
			a.Verdict = executed
			a.Result = a.body.Result
		}
	case http.StatusConflict:
		a.Verdict = never
	case http.StatusUnprocessableEntity:
		a.reused = true
	case http.StatusGatewayTimeout, http.StatusFailedDependency, http.StatusServiceUnavailable, http.StatusTooManyRequests:
		a.Verdict = unknown
		a.Request = string(a.body.Retry)
		a.invitesRepeat = response.StatusCode != http.StatusFailedDependency
	}
	return a
}

func (e endpoint) dial() (*grpc.ClientConn, error) {
	security := insecure.NewCredentials()
	if e.tls != nil {
		security = credentials.NewTLS(e.tls)
	}
	return grpc.NewClient(e.addr, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
}

func callGRPC(ctx context.Context, to endpoint, s submission) answer {
	conn, err := to.dial()
	if err != nil {
		return failure(err)
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, to.timeout)
	defer cancel()

	request := &pbftv1.SubmitRequest{
		Client: s.Client, Number: s.Number, Session: s.Session, Op: s.Op, Signature: s.Signature,
	}
	if to.key != "" {
		request.IdempotencyKey = &to.key
	} else {
		request.Since = &s.Since
	}

	var trailer metadata.MD
	reply, err := pbftv1.NewClientServiceClient(conn).Submit(ctx, request, grpc.Trailer(&trailer))
	switch status.Code(err) {
	case codes.OK:
		body := responseBody{IdempotencyKey: reply.GetIdempotencyKey(), Repeated: reply.GetRepeated()}
		return answer{Verdict: executed, Result: string(reply.GetResult()), body: body}
	case codes.FailedPrecondition:
		a := refusalIn(err)
		a.reused = !a.refused
		return a
	case codes.AlreadyExists:
		return answer{Verdict: never, Message: err.Error()}
	case codes.DeadlineExceeded, codes.Unavailable, codes.ResourceExhausted:
		// Only an error from the server has details.
		broken := len(status.Convert(err).Details()) == 0
		return answer{Verdict: unknown, Request: retryIn(trailer, s), Message: err.Error(), broken: broken}
	default:
		return failure(err)
	}
}

// refusalIn returns the application's refusal that a gRPC error describes, or else a failure.
func refusalIn(err error) answer {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetReason() == statusRefused {
			fields := info.GetMetadata()
			body := responseBody{IdempotencyKey: fields["idempotency_key"], Repeated: fields["repeated"] == "true"}
			return answer{Verdict: executed, Result: fields["result"], Message: err.Error(), body: body, refused: true}
		}
	}
	return failure(err)
}

// retryIn returns the submission with the identity from a trailer, or "" if the trailer has none.
func retryIn(trailer metadata.MD, s submission) string {
	var values []string
	for _, name := range []string{"client", "number", "session", "since"} {
		values = append(values, trailer.Get("pbft-"+name)...)
	}

	if _, err := fmt.Sscan(strings.Join(values, " "), &s.Client, &s.Number, &s.Session, &s.Since); err != nil {
		return ""
	}
	return s.stored()
}
