package offline

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/testing/forge"
)

// These tests play a lender who forges parts of its copy, which the third rule of a seal must not believe.

// A consortium is a cluster of four replicas, together with their private keys.
type consortium struct {
	*config.Config
	keys []ed25519.PrivateKey
}

// newConsortium returns a cluster in which each replica's key is made from one of the letters.
func newConsortium(t *testing.T, letters string) *consortium {
	t.Helper()
	c := &consortium{}
	text := "cluster_id: " + strings.Repeat("ab", 32) + "\nnodes:\n"
	for i, letter := range []byte(letters) {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{letter}, ed25519.SeedSize))
		c.keys = append(c.keys, key)
		text += fmt.Sprintf("- {host: host%d, port: 1, key: %q}\n", i, crypto.FormatPublicKey(crypto.NewSigner(key).Public()))
	}

	var err error
	c.Config, err = config.Parse("test", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// certify returns the votes of the first three replicas for a state.
func (c *consortium) certify(state *message.State) *message.Certificate {
	certificate := &message.Certificate{}
	for i, key := range c.keys[:3] {
		vote := message.Checkpoint{
			Epoch: state.Epoch, Replica: message.ReplicaID(i), Incarnation: 1,
			N: state.N, Digest: message.CheckpointDigest(c.ClusterID, state),
		}
		if state.NextConfigDigest != (crypto.Digest{}) {
			vote.Boundary = state.N // In these tests, a state names the next epoch only at the end of its own.
		}
		vote.Signature = crypto.NewSigner(key).Sign(c.ClusterID, crypto.TagCheckpoint, vote.AppendSigned(nil))
		certificate.Votes = append(certificate.Votes, vote)
	}
	return certificate
}

// The copy lists keys of the lender's own making, under which its certificate is valid.
func TestTheStateInACopyNeedsFPlusOneKnownSigners(t *testing.T) {
	own := newConsortium(t, "abcd")
	for letters, wantRefusal := range map[string]bool{"xyzd": true, "ayzd": true, "abzd": false} {
		lent := newConsortium(t, letters)
		f := &finisher{
			o:      &Sealing{SealOptions: SealOptions{Dir: t.TempDir(), Borrowed: true, Current: own.Config}, Live: "live"},
			old:    &storage.Inspection{Config: lent.Config, Cluster: lent.ClusterID},
			copied: true,
			report: &Sealed{},
		}

		state := &message.State{N: 8}
		if err := f.checkCertified(state, lent.certify(state), nil); err != nil {
			t.Fatal(err)
		}
		switch err := f.checkTrust(); {
		case wantRefusal && err == nil:
			t.Errorf("the host believes a state that too few known keys have signed: %s", letters[:3])
		case !wantRefusal && err != nil:
			t.Errorf("two known keys have signed the state, but the host refuses it: %v", err)
		}
	}
}

// newView returns the record of view 1, for which some replicas have asked after preparing batch 1 with a digest.
func (c *consortium) newView(prepared crypto.Digest, replicas ...int) *consensus.Record {
	entry := []message.PQ{{N: 1, Digest: prepared}}
	view := &message.NewView{Replica: 1, Incarnation: 1, View: 1}
	record := &consensus.Record{Kind: consensus.RecNewView, View: 1, Msg: view}
	for _, i := range replicas {
		m := &message.ViewChange{Replica: message.ReplicaID(i), Incarnation: 1, NewView: 1, P: entry, Q: entry}
		m.Signature = crypto.NewSigner(c.keys[i]).Sign(c.ClusterID, crypto.TagViewChange, m.AppendSigned(nil))
		record.Set = append(record.Set, m)
		view.ViewChanges = append(view.ViewChanges, message.ViewChangeRef{Replica: m.Replica, Digest: m.Digest(c.ClusterID)})
	}

	// The decision begins at checkpoint 0, which has no digest, and selects one batch, which is not null.
	decision := append(crypto.AppendU64(nil, 0), make([]byte, len(crypto.Digest{}))...)
	decision = crypto.AppendU64(crypto.AppendU32(decision, 1), 1)
	view.DecisionDigest = c.ClusterID.Hash(crypto.TagNewView, slices.Concat(decision, prepared[:], []byte{0}))
	return record
}

// provesView reports whether a host of c believes the view in a copy. The copy has the settings in lent, the record of
// a new view, and the batches in tail.
func (c *consortium) provesView(t *testing.T, lent *config.Config, record *consensus.Record, tail *Tail) (bool, error) {
	t.Helper()
	log, err := newLogReader(setup.Core(lent, 0), consensus.Restored{})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Take(record); err != nil {
		t.Fatal(err)
	}
	return log.verifyView(epochVerifier(c.Config, t.TempDir(), nil), tail)
}

func TestTheViewInACopyCountsOnlyWithAllThatItHasSelected(t *testing.T) {
	own := newConsortium(t, "abcd")
	record := own.newView(crypto.Digest{'a'}, 0, 1, 2)

	if proved, err := own.provesView(t, own.Config, record, tailOf(1, 0, "a")); !proved || err != nil {
		t.Errorf("the host does not believe a genuine view (%v)", err)
	}
	for _, batches := range []string{"", "x"} {
		if proved, _ := own.provesView(t, own.Config, record, tailOf(1, 0, batches)); proved {
			t.Errorf("the host believes a view without the batch that it has selected, in the log %q", batches)
		}
	}
}

func TestTheViewInACopyNeedsGenuineViewChanges(t *testing.T) {
	own := newConsortium(t, "abcd")
	lent := newConsortium(t, "abzd")
	record := lent.newView(crypto.Digest{'a'}, 0, 1, 2)

	if _, err := own.provesView(t, lent.Config, record, tailOf(1, 0, "a")); err == nil {
		t.Error("the host accepts a view with a forged view change")
	}
}

func TestTheViewInACopyNeedsAQuorum(t *testing.T) {
	own := newConsortium(t, "abcd")

	// In a cluster of one, which the copy claims to be from, the lender's view change is enough for a decision.
	record := own.newView(crypto.Digest{'a'}, 0)
	if _, err := own.provesView(t, newConsortium(t, "a").Config, record, tailOf(1, 0, "a")); err == nil {
		t.Error("the host accepts a view that only one of four replicas has asked for")
	}

	record = own.newView(crypto.Digest{'a'}, 0, 1, 1)
	if _, err := own.provesView(t, own.Config, record, tailOf(1, 0, "a")); err == nil {
		t.Error("the host counts one replica's view change twice")
	}
}

// writeData returns a data directory of replica 0, with a saved state after the given number of batches.
func writeData(t *testing.T, cfg *config.Config, batches uint64) (dir string) {
	t.Helper()
	dir = t.TempDir()
	s, err := storage.Open(storage.Options{
		Dir: dir, Limits: setup.Limits(cfg), Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { t.Error(err) },
		Identity: *setup.Identity(cfg.ClusterID, 0, cfg),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()

	log, err := s.Replay(func(*consensus.Record) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()

	c := setup.Engine(cfg, 0)
	c.SaveBytes = 1
	e, _, err := execution.Open(c, noApplication{}, s.State)
	if err != nil {
		t.Fatal(err)
	}
	for n := uint64(1); n <= batches; n++ {
		e.Execute(batchOf(t, cfg.ClusterID, n, n == batches))
	}
	settle(t, e)
	return dir
}

func TestABorrowerTakesOnlyTheHistoryThatTheStateProves(t *testing.T) {
	t.Parallel()
	cfg, err := config.Parse("test", []byte(
		"ckpt_interval: 4\nnodes: [{host: a, port: 1}, {host: b, port: 1}, {host: c, port: 1}, {host: d, port: 1}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	lent := writeData(t, cfg, 4)
	if _, err := forge.Entry(lent, "op 1"); err != nil {
		t.Fatal(err)
	}

	next := *cfg
	next.Epoch = 1
	next.Durability = config.Disk
	next.DataDir = t.TempDir()
	options := SealOptions{Dir: lent, Config: &next, Index: 1, StateMachine: noApplication{}}
	s, _, err := Sealing{SealOptions: options, Live: filepath.Join(t.TempDir(), "lost")}.Seal()
	if err != nil {
		t.Fatal(err)
	}

	var history bytes.Buffer
	if _, err := Dump(s.Dir, &history); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(history.String(), `["me", 1]`) {
		t.Errorf("the borrower vouches for a forged entry: %s", &history)
	}
	if !strings.Contains(history.String(), "op 4") {
		t.Errorf("the borrower lacks an entry that the state proves: %s", &history)
	}
}
