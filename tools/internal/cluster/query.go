//go:build linux

package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Caller makes HTTP requests to one replica.
type Caller struct {
	From       int    // From is the host that the requests come from.
	Endpoint   string // Endpoint is the address of the replica's public port.
	ReplicaKey string // ReplicaKey is the only key that the replica may present. If it is empty, TLS is not used.
	KeyFile    string // KeyFile holds the key with which the caller authenticates.
}

// An HTTPError is an answer with a status other than 200.
type HTTPError struct {
	Code int
	Body []byte
	text string
}

func (e *HTTPError) Error() string { return e.text }

// callLimit turns a call that hangs into a failure.
const callLimit = 20 * time.Second

// Call sends a GET request, or a POST request if body is not nil. It decodes the JSON in the response into answer, or
// stores the whole response if answer is a *string.
func (c *Cluster) Call(ctx context.Context, from Caller, path string, body []byte, answer any) error {
	method := http.MethodGet
	scheme := "https://"
	if body != nil {
		method = http.MethodPost
	}
	if from.ReplicaKey == "" {
		scheme = "http://"
	}
	request, err := http.NewRequestWithContext(ctx, method, scheme+from.Endpoint+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	client, _ := c.callers.LoadOrStore(from, c.httpClient(from))
	response, err := client.(*http.Client).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch whole, wanted := answer.(*string); {
	case err != nil:
		return err
	case response.StatusCode != http.StatusOK:
		return &HTTPError{
			Code: response.StatusCode, Body: text,
			text: fmt.Sprintf("%s: %s: %s", request.URL, response.Status, Tail(string(text))),
		}
	case wanted:
		*whole = string(text)
		return nil
	}
	return json.Unmarshal(text, answer)
}

// Dial opens a TCP connection from a host.
func (c *Cluster) Dial(ctx context.Context, from int, address string) (conn net.Conn, err error) {
	err = c.on(from, func() error {
		conn, err = (&net.Dialer{Timeout: callLimit}).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

func (c *Cluster) httpClient(from Caller) *http.Client {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, from.From, address) }
	pinned := &tls.Config{
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			own, err := tls.LoadX509KeyPair(from.KeyFile, from.KeyFile)
			return &own, err
		},
		InsecureSkipVerify: true, // There is no certificate authority; VerifyConnection pins the key instead.
		VerifyConnection: func(s tls.ConnectionState) error {
			if got := base64.StdEncoding.EncodeToString(s.PeerCertificates[0].RawSubjectPublicKeyInfo); got != from.ReplicaKey {
				return fmt.Errorf("the server presents the key %s, want %s", got, from.ReplicaKey)
			}
			return nil
		},
	}
	return &http.Client{
		Timeout: callLimit, Transport: &http.Transport{DialContext: dial, TLSClientConfig: pinned, MaxIdleConnsPerHost: 16},
	}
}

// Caller returns the administrator's caller of replica i, as the configuration file describes that replica now. It
// calls from the replica's own host, so emulated links do not affect it.
func (c *Cluster) Caller(i int) (Caller, error) {
	f, err := ReadConfig(c.Path("pbft.yaml"))
	if err != nil {
		return Caller{}, err
	}
	key, _ := f.Nodes()[i]["key"].(string)
	return Caller{
		From:       i,
		Endpoint:   fmt.Sprintf("%v:%d", f.Nodes()[i]["host"], Port),
		ReplicaKey: key,
		KeyFile:    c.Path("admin.pem"),
	}, nil
}

// Get fetches a path from replica i; see Call.
func (c *Cluster) Get(ctx context.Context, i int, path string, answer any) error {
	from, err := c.Caller(i)
	if err != nil {
		return err
	}
	return c.Call(ctx, from, path, nil, answer)
}

// Metric returns the value of a replica's metric that has no labels.
func (c *Cluster) Metric(ctx context.Context, i int, name string) (float64, error) {
	var page string
	if err := c.Get(ctx, i, "/metrics", &page); err != nil {
		return 0, err
	}

	for line := range strings.Lines(page) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("replica %d has no metric %s", i, name)
}

// These are values of Status.State.
const (
	Normal   = "REPLICA_STATUS_NORMAL"
	Changing = "REPLICA_STATUS_CHANGING"
)

// Status is the part of the answer to GET /v1/status that the tools use.
type Status struct {
	State                string `json:"status"`
	Reason               string `json:"status_reason"`
	Index                int
	Epoch, View, Primary int
	LastExecuted         int    `json:"last_executed"`
	LastCommitted        int    `json:"last_committed"`
	Pending              int    `json:"pending_requests"`
	LowWatermark         int    `json:"low_watermark"`
	Requests             uint64 `json:"executed_requests"`
	MaxRulesVersion      int    `json:"max_rules_version"`
	Peers                []struct{ Connected bool }
	History              struct{ Wanted, Batches []struct{ First, Last int } }
}

// Refilling returns "" unless a replica lacks a batch that another one holds. An operator would wait for that with
// "pbft status --wait", which does not succeed while replicas are down.
func Refilling(all []*Status) string {
	for _, s := range all {
		for _, other := range all {
			if n := lacks(s, other); n != 0 {
				return fmt.Sprintf("replica %d lacks batch %d, which replica %d holds", s.Index, n, other.Index)
			}
		}
	}
	return ""
}

// lacks returns a batch that one replica has yet to fetch from another, or 0 if there is none.
func lacks(s, other *Status) int {
	for _, wanted := range s.History.Wanted {
		for _, offered := range other.History.Batches {
			n := max(wanted.First, offered.First)
			for _, held := range s.History.Batches {
				if held.First <= n {
					n = max(n, held.Last+1)
				}
			}
			if n <= min(wanted.Last, offered.Last) {
				return n
			}
		}
	}
	return 0
}

// Votes returns an error unless replica i is among the voters and takes part in ordering. It also returns the status.
func (c *Cluster) Votes(ctx context.Context, i int) (s Status, err error) {
	if err := c.Get(ctx, i, "/v1/status", &s); err != nil {
		return s, err
	}
	var epochs struct{ Present struct{ Members []int } }
	if err := c.Get(ctx, i, "/v1/configuration", &epochs); err != nil {
		return s, err
	}

	if s.State != Normal || !slices.Contains(epochs.Present.Members, i) {
		return s, fmt.Errorf("the status is %s %s, and the voters are %v", s.State, s.Reason, epochs.Present.Members)
	}
	return s, nil
}

// AwaitReady waits until every replica votes, is connected to all its peers, and says that it is ready.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	return c.Await(ctx, func() error {
		for i, p := range c.Procs {
			s, err := c.Votes(ctx, i)
			peers := len(slices.DeleteFunc(s.Peers, func(p struct{ Connected bool }) bool { return !p.Connected }))
			if err == nil && c.Liars == nil { // A liar can make the others report that they are not ready.
				err = c.Get(ctx, i, "/readyz", new(string))
			}
			if err == nil && peers < len(c.Procs)-1-len(c.Banned) {
				err = fmt.Errorf("it is connected to only %d peers", peers)
			}
			if err != nil && !slices.Contains(c.Banned, i) {
				return fmt.Errorf("replica %d is not ready: %w: %s", i, err, Tail(p.Log()))
			}
		}
		return nil
	})
}

// Await calls ready until it returns nil, for at most c.StartLimit. It gives up at once if one of c.Procs has ended.
func (c *Cluster) Await(ctx context.Context, ready func() error) error {
	return Poll(ctx, 100*time.Millisecond, c.StartLimit, func() (string, error) {
		for _, p := range c.Procs {
			if err := p.Check(); err != nil {
				return "", err
			}
		}
		if err := ready(); err != nil {
			return err.Error(), nil
		}
		return "", nil
	})
}
