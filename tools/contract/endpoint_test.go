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
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// An endpoint is the replica or proxy that gets one JSON or gRPC call. The verdicts in this file follow the table
// "Results of requests" in the manual.
type endpoint struct {
	addr    string
	tls     *tls.Config
	timeout time.Duration
}

// replica picks a different replica for each call, so that a retry cannot rely on what one gateway remembers.
func (j *job) replica() endpoint {
	l := j.lab
	i := (j.index + j.calls) % l.Replicas
	if i == l.avoided {
		i = (i + 1) % l.Replicas
	}
	return endpoint{addr: l.Endpoint(i), tls: l.tls, timeout: j.timeout}
}

func postOriginal(ctx context.Context, to endpoint, s submission) answer {
	return to.post(ctx, "/request", fmt.Appendf(nil, `{"id":[%s,%d],"data":%q}`, s.Client, s.Number, s.Op))
}

func postJSON(ctx context.Context, to endpoint, s submission) answer {
	body, err := json.Marshal(s)
	if err != nil {
		return failure(err)
	}
	return to.submit(ctx, body)
}

func (e endpoint) submit(ctx context.Context, body []byte) answer {
	a := e.post(ctx, "/v1/submit", body)
	result, err := base64.StdEncoding.DecodeString(a.Result)
	if err != nil {
		return failure(err)
	}
	a.Result = string(result)
	return a
}

// post returns an answer whose message begins with the HTTP status, if there is one.
func (e endpoint) post(ctx context.Context, path string, body []byte) answer {
	url := "http://" + e.addr + path
	if e.tls != nil {
		url = "https://" + e.addr + path
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return failure(err)
	}
	// The server is the one to time out, so that its own answer is tested.
	request.Header.Set("Grpc-Timeout", fmt.Sprintf("%dm", e.timeout.Milliseconds()))

	client := http.Client{Transport: &http.Transport{TLSClientConfig: e.tls, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return answer{Verdict: unknown, Message: err.Error()}
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return answer{Verdict: unknown, Message: err.Error()}
	}

	a := answer{Verdict: failed, Message: fmt.Sprintf("%s: %s", response.Status, bytes.TrimSpace(text))}
	switch response.StatusCode {
	case http.StatusOK:
		var reply struct{ Result string }
		if err := json.Unmarshal(text, &reply); err != nil {
			return failure(err)
		}
		a.Verdict = executed
		a.Result = reply.Result
	case http.StatusConflict:
		a.Verdict = never
	case http.StatusGatewayTimeout, http.StatusServiceUnavailable, http.StatusTooManyRequests:
		a.Verdict = unknown
	}
	return a
}

func callGRPC(ctx context.Context, to endpoint, s submission) answer {
	security := insecure.NewCredentials()
	if to.tls != nil {
		security = credentials.NewTLS(to.tls)
	}
	conn, err := grpc.NewClient(to.addr, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	if err != nil {
		return failure(err)
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, to.timeout)
	defer cancel()
	reply, err := pbftv1.NewClientServiceClient(conn).Submit(ctx, &pbftv1.SubmitRequest{
		Client:    s.Client,
		Number:    s.Number,
		Session:   s.Session,
		Op:        s.Op,
		Signature: s.Signature,
	})

	switch status.Code(err) {
	case codes.OK:
		return answer{Verdict: executed, Result: string(reply.GetResult())}
	case codes.AlreadyExists:
		return answer{Verdict: never, Message: err.Error()}
	case codes.DeadlineExceeded, codes.Unavailable, codes.ResourceExhausted:
		return answer{Verdict: unknown, Message: err.Error()}
	default:
		return failure(err)
	}
}
