package consensus

import (
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Other records are synced only when a vote needs them, and a learner casts no votes. On an idle cluster, a request
// to rejoin that waited for such a record would never be sent.
func TestSection5_6_OnlyTheNonceMustBeDurable(t *testing.T) {
	for name, tt := range map[string]struct {
		records []Record
		after   PersistID
	}{
		"the nonce is new":            {[]Record{{Kind: RecLost}}, 2},
		"it was there at the restart": {[]Record{{Kind: RecLost}, {Kind: RecRejoin, View: 7}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(4, 1)
			c.Nonce = 7
			c.SignGroup = func([]byte) []byte { return make([]byte, request.GroupSignatureSize) }
			y, err := NewRecovery(c, testSigner(crypto.ClusterID{1}, 1), Restored{})
			if err != nil {
				t.Fatal(err)
			}
			for i := range tt.records {
				if err := y.Take(&tt.records[i]); err != nil {
					t.Fatal(err)
				}
			}
			r := y.Replica()
			r.recorded = 1 // Pretend that there is a record that is not durable.
			var out Effects
			r.Step(&Input{Kind: InStart}, &out)
			for i := range message.ReplicaID(4) {
				if i != 1 {
					r.Step(&Input{Kind: InMessage, From: i, Msg: &message.Status{Status: message.Normal}}, &out)
				}
			}
			asked := false
			for tick := uint64(1); tick < 1000 && !asked; tick++ {
				out.Reset()
				r.Step(&Input{Kind: InTick, Tick: tick}, &out)
				for _, s := range out.Sends {
					if _, ok := s.Msg.(*message.Relay); ok {
						asked = true
						if s.After != tt.after {
							t.Errorf("the request waits for record batch k%d, want k%d", s.After, tt.after)
						}
					}
				}
			}
			if !asked {
				t.Error("the replica did not ask to rejoin")
			}
		})
	}
}

func TestAStatusTellsThePreviousReleaseThatItMayAskToRejoin(t *testing.T) {
	s := newSpread(t, 4, 2)
	statuses := 0
	s.rewrite = func(e *envelope) {
		if m, ok := e.msg.(*message.Status); ok {
			statuses++
			if !m.Rejoins {
				t.Errorf("replica %d has not set Rejoins", e.from)
			}
		}
	}

	s.run(600, false)
	if statuses == 0 {
		t.Error("no replica has sent its status")
	}
}

// A single survivor cannot prove its batches, so the others never catch up. They must say what to do all the same.
func TestSection5_6_ALearnerThatIsBehindReportsTooManyLosses(t *testing.T) {
	stable := Record{Kind: RecStable, N: 64, Certificate: &message.Certificate{Votes: []message.Checkpoint{{N: 64}}}}
	s := startWith(t, func(c *Config) { c.Nonce = 7 }, Restored{}, Record{Kind: RecLost}, stable)
	s.hear(message.Status{Status: message.Learner}, 2, 3)
	var out Effects
	s.Step(&Input{Kind: InTick, Tick: s.tick + 100}, &out)
	if !slices.ContainsFunc(out.Events, func(e Event) bool { return strings.Contains(e.Text, "pbftd recover seal") }) {
		t.Errorf("no event recommends a seal: %+v", out.Events)
	}
}
