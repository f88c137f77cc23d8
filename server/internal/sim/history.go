package sim

import (
	"bytes"
	"maps"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// history records what the cluster has executed, together with the results that a model of the client table
// and the application produces. Each batch is added by the first replica that executes it.
type history struct {
	entries []executedBatch // entries holds batch n at index n-1.
	issued  map[requestKey]issuedRequest
	answers map[requestKey]*outcome
	clients map[string]*modelClient
	rights  rights
	keys    keyHistory
	app     statemachine.StateMachine
	state   modelState
	results statemachine.Results
	window  uint64
	values  [6][]valueSince // values lists the values that each key has had, oldest first.
	total   uint64          // total is the number of operations executed.
	lastUS  int64
	fired   []statemachine.Timer // fired holds the timers that the last batch fired.
	latest  int64                // latest is the longest time by which a timer has fired late, in microseconds.
}

// executedBatch is the outcome of a batch on the first replica that executed it. The other replicas must match it.
type executedBatch struct {
	timeUS  int64
	view    uint64
	total   uint64 // total is the number of operations executed up to and including this batch.
	blocks  string // blocks lists the digests of the answers to clients.
	windows string // windows holds the clients' windows, formatted as text.
	fired   []statemachine.Timer
}

type requestKey struct {
	client string
	number uint64
}

// issuedRequest is the content of a request, as its client issued it.
type issuedRequest struct {
	op      string
	session uint64
}

// outcome is the result of a request.
type outcome struct {
	position uint64 // position is the sequence number shifted left by 20 bits, plus the index in the batch.
	n        uint64
	value    []byte
	session  uint64
	free     bool // free means that the model cannot predict the value, and adopts the first one it sees.
	spent    bool // spent means that the request has used up its number, but got a verdict instead of being executed.
}

// is reports whether a result matches this outcome. An old result may be a tombstone, which has only the
// value's digest and size.
func (o *outcome) is(r *request.Result) bool {
	if o.free && !r.Tombstone {
		o.value = bytes.Clone(r.Value)
		o.free = false
	}
	if r.Tombstone {
		return r.N == o.n && r.Digest == clusterID.ValueDigest(o.value) && r.Size == uint64(len(o.value))
	}
	return r.N == o.n && bytes.Equal(r.Value, o.value)
}

// modelClient is an entry of the client table of protocol.md section 4.7.
type modelClient struct {
	low      uint64
	executed map[uint64]bool
}

// modelState is a minimal implementation of an application's state.
type modelState struct {
	entries map[string][]byte
	timers  map[string]int64
	limit   int // limit is the maximum size in bytes. Zero means no limit.
}

func (modelState) Prefetch([][]byte) {}

func (s modelState) Get(key []byte) ([]byte, bool) {
	v, ok := s.entries[string(key)]
	return v, ok
}

// fits reports whether the state may grow by the given number of bytes.
func (s modelState) fits(grow int) bool {
	if s.limit == 0 || grow <= 0 {
		return true
	}
	size := 0
	for k, v := range s.entries { //maporder: addition is commutative
		size += 8 + len(k) + len(v)
	}
	for k := range s.timers { //maporder: addition is commutative
		size += timerSize(k)
	}
	return size+grow <= s.limit
}

func (s modelState) Put(key, value []byte) bool {
	grow := 8 + len(key) + len(value)
	if old, ok := s.entries[string(key)]; ok {
		grow = len(value) - len(old)
	}
	if !s.fits(grow) {
		return false
	}
	s.entries[string(key)] = bytes.Clone(value)
	return true
}

func (s modelState) Delete(key []byte) { delete(s.entries, string(key)) }

func newHistory(w *world) history {
	p := w.plan
	return history{
		issued: map[requestKey]issuedRequest{}, answers: map[requestKey]*outcome{}, clients: map[string]*modelClient{},
		app: p.application(), window: uint64(p.ClientWindow),
		state:  modelState{entries: map[string][]byte{}, timers: map[string]int64{}, limit: p.StateBytes},
		values: firstValues(), rights: newRights(w),
		keys: newKeyHistory(w),
	}
}

// modelResult is the model's answer to one request of a batch.
type modelResult struct {
	client  string
	session uint64
	number  uint64
	status  request.Status
	outcome *outcome // outcome is nil if the request has expired.
}

// run executes the next batch in the model. If the batch has requests that were never issued, problem names
// the client of the first one. rejected reports whether a request's idempotency key keeps it from being executed.
func (h *history) run(
	x *consensus.Exec, rejected func(*request.GroupView, *request.Request) bool,
) (out []modelResult, problem string) {
	h.fired = nil
	if x.Batch == nil {
		return nil, ""
	}
	batch := statemachine.Batch{N: x.N, TimeUS: x.TimeUS, Seed: x.Digest}
	var ran []*outcome
	var reads []orderedRead // These are answered after the operations.
	var r request.Request
	var changes, retentions []adminRequest // These take effect after the batch.
	var retiring []string
	h.keys.followGrants(h.rights.grants)
	h.keys.age(x)
	for i := range x.Batch.Groups {
		g := &x.Batch.Groups[i]
		if _, rejoins := g.Rejoin(); rejoins || !h.rights.allows(g) {
			continue
		}
		for cur := g.Cursor(); cur.Next(&r); {
			key := requestKey{client: string(g.Client), number: r.Number}
			if h.issued[key] != (issuedRequest{
				op:      string(r.Op),
				session: g.Session,
			}) && problem == "" && key.client != puppet {
				problem = key.client
			}
			m := modelResult{client: key.client, session: g.Session, number: r.Number, status: request.StatusOK}
			c := h.client(key.client)
			switch {
			case r.Number < c.low || h.rights.retired[key.client]:
				m.status = request.StatusExpired
			case c.executed[r.Number]:
				m.outcome = h.answers[key]
				if m.outcome.session != g.Session || m.outcome.spent {
					m.status = request.StatusRejected
				}
			default:
				c.execute(r.Number, h.window)
				m.outcome = &outcome{position: x.N<<20 | uint64(len(out)), n: x.N, session: g.Session}
				h.answers[key] = m.outcome
				if rejected(g, &r) {
					m.outcome.spent = true
					m.status = request.StatusRejected
					break
				}
				if r.Retires() {
					m.outcome.value = []byte(rules.Retired.With())
					retiring = append(retiring, key.client)
					break
				}
				if r.Kind == request.KindConfig {
					changes = append(changes, adminRequest{key: key, signer: request.Key(g.Signer()), op: r.Op})
					break
				}
				if idempotency.ConcernsRetention(&r) {
					retentions = append(retentions, adminRequest{key: key, op: r.Op})
					break
				}
				if r.Kind == request.KindRead {
					reads = append(reads, orderedRead{op: r.Op, outcome: m.outcome})
					break
				}
				h.total++
				ran = append(ran, m.outcome)
				batch.Ops = append(batch.Ops, statemachine.Op{Client: key.client, Number: r.Number, Data: r.Op})
			}
			out = append(out, m)
		}
	}
	h.rights.retire(retiring)
	for _, req := range changes {
		h.rights.apply(req, h.answers[req.key])
	}
	for _, req := range retentions {
		h.answers[req.key].value = h.keys.setRetention(x, req.key.client, req.op)
	}
	h.fire(&batch, x.Batch.Header.WallUS)
	if len(ran)+len(batch.Timers) > 0 {
		h.results.Reset()
		h.app.Apply(&batch, h.state, &h.results)
		for i, o := range ran {
			o.value = bytes.Clone(h.results.Get(i))
		}
		h.noteValues(x.N)
	}
	for _, read := range reads {
		h.answerRead(read)
	}
	return out, problem
}

func (h *history) client(name string) *modelClient {
	return cached(&h.clients, name, func() *modelClient { return &modelClient{executed: map[uint64]bool{}} })
}

// execute marks request number x as executed, and slides the window forward if x is beyond it.
func (c *modelClient) execute(x, window uint64) {
	c.executed[x] = true
	if x < c.low+window {
		return
	}
	c.low = x - window + 1
	maps.DeleteFunc(c.executed, func(y uint64, _ bool) bool { return y < c.low })
}

// sameWindow reports whether a replica's window equals the model's.
func (c *modelClient) sameWindow(w *consensus.Window, size uint64) bool {
	if w.Low != c.low {
		return false
	}
	for x := c.low; x < c.low+size; x++ {
		bit := w.Bits[x%size/64]&(1<<(x%size%64)) != 0
		if bit != c.executed[x] {
			return false
		}
	}
	return true
}
