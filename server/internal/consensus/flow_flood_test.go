package consensus

import (
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// share and messageCost mirror driver.PeerShare and driver.MessageCost: the bytes that one peer may have waiting at
// the event loop, and the overhead that is charged for each message.
const (
	share       = 16 << 20
	messageCost = 256
)

// full returns one of n replicas with the default sizes and a fully committed window, as in a busy cluster between
// two checkpoints.
func full(t testing.TB, n int) *Replica {
	interval := uint64(128)
	if n > 13 {
		interval = 31 // This is the most that the configuration allows.
	}
	c := newCluster(t, n, func(c *Config) {
		c.Interval, c.Window = interval, 4*interval
		c.Limits = message.Limits{MaxBatch: 8192, MaxBatchBytes: 1 << 20}
		c.WindowBytes, c.Pipeline = 256<<20, 32
	})
	r := c.nodes[1].Replica
	var out Effects
	for x := uint64(1); x <= r.c.Window; x++ {
		for from := range n {
			if from != 1 {
				r.Step(&Input{
					Kind: InMessage, From: message.ReplicaID(from), Msg: &message.Commit{N: x, Digest: crypto.Digest{1}},
				}, &out)
			}
		}
		out.Reset()
	}
	return r
}

// namedEntries is how many entries at the start of the window most floods refer to.
const namedEntries = 50

// floodMaker returns message k of a flood, and its size on the wire.
type floodMaker = func(k uint64) (m message.Message, size int)

// floods returns, by name, the floods of valid messages that replica 3 of n can send.
func floods(n int) map[string]floodMaker {
	unknown := make([]crypto.Digest, message.MaxFetch)
	for i := range unknown {
		unknown[i] = crypto.Digest{9, byte(i)}
	}
	statements := func(count int) floodMaker {
		return func(k uint64) (message.Message, int) {
			m := &message.Committed{Entries: make([]message.NDigest, count)}
			for i := range m.Entries {
				m.Entries[i] = message.NDigest{N: uint64(i) + 1, Digest: crypto.Digest{3, byte(k)}}
			}
			return m, 46 * count
		}
	}
	return map[string]floodMaker{
		"prepares": func(k uint64) (message.Message, int) {
			return &message.Prepare{View: k, N: 1 + k%namedEntries, Digest: crypto.Digest{2}}, 44
		},
		"commits": func(k uint64) (message.Message, int) {
			return &message.Commit{View: k, N: 1 + k%namedEntries, Digest: crypto.Digest{1}}, 44
		},
		"unknown bodies":  func(uint64) (message.Message, int) { return &message.FetchBody{Digests: unknown}, 64 * 34 },
		"what is decided": func(uint64) (message.Message, int) { return &message.FetchCommitted{From: 1, To: 1024}, 12 },
		"view changes": func(k uint64) (message.Message, int) {
			return &message.FetchViewChange{View: k, Ref: message.ViewChangeRef{Digest: crypto.Digest{byte(k)}}}, 48
		},
		"certificates": func(uint64) (message.Message, int) { return &message.FetchCertificate{}, 8 },
		"status that lacks everything": func(uint64) (message.Message, int) {
			return &message.Status{Status: message.Normal, WantStatus: true}, 16
		},
		"statements":                   statements(message.MaxCommitted),
		"statements about few numbers": statements(namedEntries),
		"relays": func(k uint64) (message.Message, int) {
			g := makeGroup(fmt.Sprint("c", k), 1)
			return &message.Relay{Group: g, Watch: true}, len(g.Raw)
		},
		"asked for views": func(k uint64) (message.Message, int) {
			return &message.ViewChange{Replica: 3, NewView: k + 1}, 100
		},
		"new views": func(k uint64) (message.Message, int) {
			m := &message.NewView{Replica: 3, View: 3 + uint64(n)*(k+1), ViewChanges: make([]message.ViewChangeRef, n)}
			for i := range m.ViewChanges {
				m.ViewChanges[i] = message.ViewChangeRef{Replica: message.ReplicaID(i), Digest: crypto.Digest{byte(k)}}
			}
			return m, 100 + 40*n
		},
	}
}

// floodMessages returns enough messages of a flood, starting at number first, to fill size bytes of the inbox.
func floodMessages(next floodMaker, first, size int) (msgs []message.Message) {
	for size > 0 {
		m, bytes := next(uint64(first + len(msgs)))
		msgs, size = append(msgs, m), size-bytes-messageCost
	}
	return msgs
}

// TestSection8_4_AFloodOfOnePeerLeavesTimeForOthers checks that the messages that one peer can have waiting are
// cheap to handle, even if all of them are valid. Each one within the limit may cause a walk over the log and an
// answer. The rest may only look at the entries that they name, must cause neither answers nor signatures, and may
// allocate only a small multiple of their own size.
func TestSection8_4_AFloodOfOnePeerLeavesTimeForOthers(t *testing.T) {
	longtest.Slow(t)
	size := longtest.Pick(share/16, share)
	for _, n := range []int{4, 64} {
		for name, next := range floods(n) { //maporder: the subtests are independent
			t.Run(fmt.Sprintf("n=%d/%s", n, name), func(t *testing.T) {
				r, msgs := full(t, n), floodMessages(next, flow.MaxQueries, size)
				var out Effects
				step := func(m message.Message) (answers int) {
					out.Reset()
					r.Step(&Input{Kind: InMessage, From: 3, Msg: m}, &out)
					return len(out.Sends) + len(out.Serves) + len(out.Records)
				}
				for k := range uint64(flow.MaxQueries) {
					m, _ := next(k)
					step(m)
				}

				// With the rest of the log cut off, a walk over it indexes out of range.
				if name != "statements" { // These messages name the whole window.
					r.slots = r.slots[:namedEntries+1]
				}
				defer func() {
					if err := recover(); err != nil {
						t.Errorf("a message accessed entries that it does not name: %v\n%s", err, debug.Stack())
					}
				}()
				r.sign = func(crypto.Tag, []byte) (signature [crypto.SignatureSize]byte) {
					t.Fatal("the flood made the replica create signatures")
					return signature
				}
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				for k, m := range msgs {
					if step(m) > 0 {
						t.Fatalf("message %d was answered despite the limit on queries: %q", flow.MaxQueries+k, out.Describe())
					}
				}
				runtime.ReadMemStats(&after)
				allocated := after.TotalAlloc - before.TotalAlloc
				t.Logf("%d messages of %d bytes allocated %d", len(msgs), size, allocated)
				if allocated > 4*uint64(size) {
					t.Errorf("%d bytes of messages made the replica allocate %d bytes, over four times as many", size, allocated)
				}
			})
		}
	}
}

// BenchmarkFlood measures how long the messages that one peer can have waiting keep the event loop busy.
func BenchmarkFlood(b *testing.B) {
	for _, n := range []int{4, 64} {
		all := floods(n)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			b.Run(fmt.Sprintf("n=%d/%s", n, name), func(b *testing.B) {
				msgs := floodMessages(all[name], 0, share)
				var out Effects
				for b.Loop() {
					b.StopTimer()
					r := full(b, n)
					b.StartTimer()
					for _, m := range msgs {
						r.Step(&Input{Kind: InMessage, From: 3, Msg: m}, &out)
						out.Reset()
					}
				}
			})
		}
	}
}
