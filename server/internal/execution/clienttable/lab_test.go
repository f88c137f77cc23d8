package clienttable

import (
	"math"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

var testCluster = crypto.ClusterID{1}

// lab executes requests on a table, in the way that the engine does.
type lab struct {
	*Table
	t *testing.T
	n uint64 // the batch being executed
}

func newLab(t *testing.T, edit func(*Config)) *lab {
	c := Config{
		Params: &message.Params{
			Cluster: testCluster, ClientWindow: 128, MaxCachedResult: 100, ReplyBytes: 1000, MaxClients: 100,
		},
		Store: merkle.New(testCluster), ResultCache: 1 << 20,
	}
	c.Store.SetLimit(math.MaxInt)
	if edit != nil {
		edit(&c)
	}
	return &lab{Table: New(c), t: t, n: 1}
}

func withKeys(c *Config) {
	c.Limits.Signed, c.MaxClients, c.RulesVersion = true, 2*AdminIDs, rules.Latest
}

// execute adds a request to the current batch. If the request is new, its result is value.
func (l *lab) execute(id string, x uint64, value string) (r request.Result) {
	l.t.Helper()
	g := request.Group{Client: id, Session: 1, Requests: []request.Request{{Number: x, Kind: request.KindOperation}}}
	view, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		l.t.Fatal(err)
	}
	c := l.Open(&view, l.Find(view.Client), l.n)
	if c.Admit(x, g.Session, l.n, &r) {
		c.MarkExecuted(x, l.n, g.Session, r.Status, 0)
		r.Value = []byte(value)
		l.StoreResult(c, x, r.Value)
	}
	return r
}

func (l *lab) endBatch() {
	l.EndBatch(l.n)
	l.n++
}

// one executes a request in a batch of its own.
func (l *lab) one(id string, x uint64, value string) request.Result {
	defer l.endBatch()
	return l.execute(id, x, value)
}

// grant makes a grant in a batch of its own.
func (l *lab) grant(g request.Grant) error {
	defer l.endBatch()
	_, err := l.ChangeGrant(g, "", l.n, l.LimitFor(&g, l.cfg.Params))
	return err
}

func grantFor(name string, key byte, rights request.Rights) request.Grant {
	return request.Grant{Name: name, Key: request.Key{key}, Rights: rights, IDs: 1}
}

// checkpoint digests the table.
func (l *lab) checkpoint() *Version {
	v, _ := l.BeginDigest()
	for !l.Digest(10) {
	}
	return v
}

// restarted returns a new table that is built from the pieces of this one.
func (l *lab) restarted() *lab {
	l.t.Helper()
	other := &lab{Table: New(l.cfg), t: l.t, n: l.n}
	var clients []*Client
	for _, c := range l.sortedClients() {
		loaded, err := other.DecodePiece(c.AppendPiece(nil))
		if err != nil {
			l.t.Fatal(err)
		}
		clients = append(clients, loaded)
	}
	other.Replace(clients)
	return other
}

// text returns a string of the given size.
func text(size int) string { return strings.Repeat("v", size) }
