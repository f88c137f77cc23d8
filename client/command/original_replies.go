package command

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// reply is the body of POST /reply. Unknown fields are allowed.
type reply struct {
	Index    *int    `json:"index"`
	View     *uint64 `json:"view"`
	Proposal *struct {
		ID   []uint64 `json:"id"`
		Data *string  `json:"data"`
	} `json:"proposal"`
	verdict
}

// verdict is the result in a reply.
type verdict struct {
	Seq          uint64 `json:"seq"`
	Status       string `json:"status"`
	Result       string `json:"result"`
	ResultBase64 string `json:"result_base64"`
}

// parseReply parses an untrusted body.
func parseReply(body []byte) (*reply, error) {
	r := new(reply)
	if err := json.Unmarshal(body, r); err != nil {
		return nil, fmt.Errorf("the reply is malformed: %w", err)
	}
	switch {
	case r.Index == nil:
		return nil, errors.New("the reply lacks index, which must be the replica's index")
	case r.View == nil:
		return nil, errors.New("the reply lacks view, which must be the replica's view")
	case r.Proposal == nil || r.Proposal.Data == nil:
		return nil, errors.New("the reply lacks proposal or its data, which must be the request as it was sent")
	case len(r.Proposal.ID) != 2:
		return nil, fmt.Errorf("proposal.id must have two numbers, [client, number], got %d", len(r.Proposal.ID))
	}
	return r, nil
}

// word is the part of a reply on which f+1 replicas must agree. It does not include the timestamp, so replies to an
// earlier attempt count as well.
type word struct {
	view uint64
	verdict
}

// tally counts the replies to one request at a time. Only the latest reply from each replica counts.
type tally struct {
	voters quorum.Voters

	mu     sync.Mutex
	client uint64
	number uint64
	data   string
	open   bool
	words  quorum.Tally[word]
	agreed chan word // agreed receives a single value: the reply that f+1 replicas agree on.
}

func newTally(voters quorum.Voters, client uint64) *tally {
	return &tally{voters: voters, client: client}
}

// start begins counting the replies to a new request. It returns a channel that receives the agreed reply.
func (t *tally) start(number uint64, data string) <-chan word {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.number = number
	t.data = data
	t.open = true
	t.words = quorum.Tally[word]{}
	t.agreed = make(chan word, 1)
	return t.agreed
}

// add counts a reply if it belongs to the current request and names a voter as its sender.
func (t *tally) add(r *reply) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := r.Proposal
	if !t.open || p.ID[0] != t.client || p.ID[1] != t.number || *p.Data != t.data || !t.voters.Has(*r.Index) {
		return
	}
	said := word{view: *r.View, verdict: r.verdict}
	if t.voters.Vouch(t.words.Add(*r.Index, said)) {
		t.open = false
		t.agreed <- said
	}
}

// These are the path and the limits of the listener for replies.
const (
	replyPath     = "/reply"
	maxReplyBody  = 1 << 20 // maxReplyBody is in bytes, and is ample because operations and results are short.
	replyTimeout  = 10 * time.Second
	replyIdle     = 30 * time.Second
	maxReplyHead  = 16 << 10
	maxReplyConns = 64 // maxReplyConns limits concurrent connections. Further ones wait to be accepted.
)

// serveReplies opens the port and serves POST /reply.
func (p *program) serveReplies(addr string, t *tally) (*http.Server, error) {
	ln, err := p.listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for replies: %w (is this client already running? Its port is set under "+
			"clients in the configuration)", err)
	}
	s := &http.Server{
		Handler: replyHandler(t), ReadHeaderTimeout: replyTimeout, ReadTimeout: replyTimeout,
		WriteTimeout: replyTimeout, IdleTimeout: replyIdle, MaxHeaderBytes: maxReplyHead,
		ErrorLog: log.New(io.Discard, "", 0), // Discard complaints about connections from strangers.
	}
	go s.Serve(netutil.LimitListener(ln, maxReplyConns)) //nolint:errcheck // Serve returns an error once closed
	return s, nil
}

// replyHandler answers a reply with an empty 200, as the original client did, and
// anything else with an error.
func replyHandler(t *tally) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+replyPath, func(w http.ResponseWriter, r *http.Request) {
		if err := httpguard.CheckPage(r); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxReplyBody))
		if errors.As(err, new(*http.MaxBytesError)) {
			http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
			return
		}
		said, err := parseReply(body) // A truncated body fails to parse, so other read errors need no check.
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		t.add(said)
	})
	return mux
}
