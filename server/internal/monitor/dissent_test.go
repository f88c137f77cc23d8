package monitor

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// backup returns the detector of replica 1 of 4.
func backup(report Dissent) *DissentDetector {
	return &DissentDetector{
		self: 1, members: []int{0, 1, 2, 3}, voters: quorum.Everybody(4), report: report, signed: map[place]signed{},
	}
}

func from(i message.ReplicaID, m message.Message) consensus.Input {
	return consensus.Input{Kind: consensus.InMessage, From: i, Msg: m}
}

func TestTheRightReplicaIsBlamedOnceInAnyOrder(t *testing.T) {
	type inputs = []consensus.Input
	a, b := &message.Prepare{N: 1, Digest: crypto.Digest{1}}, &message.Prepare{N: 1, Digest: crypto.Digest{2}}
	x, y, later := (*message.Commit)(a), (*message.Commit)(b), &message.Commit{View: 1, N: 1}
	vote := func(i message.ReplicaID, d byte) consensus.Input {
		return from(i, &message.Checkpoint{Replica: i, N: 8, Digest: crypto.Digest{d}})
	}
	for _, test := range []struct {
		name, want string
		in         inputs
	}{
		{"another backup was deceived", "", inputs{from(0, a), from(2, a), from(3, b)}},
		{"this backup was deceived", "0 proposals", inputs{from(0, a), from(2, b), from(3, b), from(3, b)}},
		{"a liar and a replica without a vote", "", inputs{from(0, a), from(3, b), from(4, b)}},
		{"a Prepare for what this primary has not proposed", "3 votes", inputs{
			from(1, &message.Prepare{View: 1, N: 1}), from(2, &message.Prepare{View: 1, N: 1}),
			from(3, &message.Prepare{View: 1, N: 1, Digest: b.Digest}),
		}},
		{"a false Commit", "3 votes", inputs{from(0, x), from(2, x), from(3, y), from(3, y)}},
		{"a Commit in another view", "", inputs{from(0, later), from(2, later), from(3, y)}},
		{"a false checkpoint", "3 checkpoints", inputs{vote(0, 1), vote(1, 1), vote(2, 1), vote(3, 2)}},
		{"a replayed checkpoint", "", inputs{vote(3, 1), from(2, vote(3, 2).Msg)}},
		{"a split checkpoint", "", inputs{vote(0, 1), vote(1, 1), vote(2, 2), vote(3, 2)}},
	} {
		for seed := range uint64(50) {
			got := ""
			w := backup(func(i int, kind string, _ *pbftv1.Exhibit) { got += fmt.Sprint(i, " ", kind) })
			for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(test.in)) {
				w.Stepped(&test.in[i], &consensus.Effects{})
			}
			if got != test.want {
				t.Fatalf("%s, seed %d: blamed %q, want %q", test.name, seed, got, test.want)
			}
		}
	}
}

func TestAViewChangeMustAgreeWithTheCommits(t *testing.T) {
	agreed := crypto.Digest{1}
	for name, test := range map[string]struct {
		m     message.ViewChange
		wrong bool
	}{
		"the truth":             {message.ViewChange{NewView: 3, P: []message.PQ{{N: 8, View: 1, Digest: agreed}}}, false},
		"a later batch":         {message.ViewChange{NewView: 3, P: []message.PQ{{N: 8, View: 2}}}, false},
		"a later checkpoint":    {message.ViewChange{NewView: 3, H: 8}, false},
		"a delayed view change": {message.ViewChange{NewView: 1}, false},
		"a forgotten batch":     {message.ViewChange{NewView: 3}, true},
		"an earlier batch":      {message.ViewChange{NewView: 3, P: []message.PQ{{N: 8}}}, true},
		"an invented batch":     {message.ViewChange{NewView: 3, P: []message.PQ{{N: 8, View: 1}}}, true},
	} {
		var blamed quorum.Set
		w := backup(func(i int, _ string, _ *pbftv1.Exhibit) { blamed = blamed.With(i) })
		commit := &message.Commit{View: 1, N: 8, Digest: agreed}
		for _, in := range []consensus.Input{from(0, commit), from(2, commit), from(0, &test.m), from(2, &test.m)} {
			w.Stepped(&in, &consensus.Effects{})
		}
		if blamed.Has(0) != test.wrong || blamed.Has(2) { // Replica 2 has only passed it on.
			t.Errorf("%s: blamed %b", name, blamed)
		}
	}
}

// BenchmarkBatch measures the work that one batch causes at a backup.
func BenchmarkBatch(b *testing.B) {
	w, batch, prepare, commit := backup(nil), &message.Batch{}, &message.Prepare{}, &message.Commit{}
	inputs := []consensus.Input{from(0, &message.PrePrepare{Batch: batch}), {Kind: consensus.InFlush}}
	for _, i := range []message.ReplicaID{0, 2, 3} {
		inputs = append(inputs, from(i, prepare), from(i, commit))
	}
	own := []consensus.Record{{Kind: consensus.RecAccept}, {Kind: consensus.RecPrepared}, {Kind: consensus.RecCommitted}}
	out := &consensus.Effects{Records: own}
	b.ReportAllocs()
	for n := uint64(1); b.Loop(); n++ {
		batch.Header.N, prepare.N, commit.N, own[0].N, own[1].N, own[2].N = n, n, n, n, n, n
		for i := range inputs {
			w.Stepped(&inputs[i], out)
		}
	}
}
