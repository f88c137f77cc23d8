package replica

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/monitor"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// dissenters is what a replica holds against its peers (docs/troubleshooting.md#a-replica-lies).
type dissenters struct {
	book     evidence.Book
	detector atomic.Pointer[monitor.DissentDetector]
	unsaved  wait.Bell // unsaved rings when the book gains an exhibit.
}

func memberOf(cfg *config.Config, i int) evidence.Member {
	if i >= len(cfg.Nodes) {
		return evidence.Member{Index: i}
	}
	return evidence.Member{Index: i, Key: cfg.Nodes[i].Key}
}

// watchEpoch starts a detector for the current epoch. Peers that had another key before start with a clean record.
func (r *Replica) watchEpoch(before *config.Config) {
	cfg := r.config()
	r.dissent.detector.Store(monitor.NewDissentDetector(r.core, func(peer int, kind string, exhibit *pbftv1.Exhibit) {
		if exhibit != nil && kind == evidence.Views && r.disk == nil {
			return // A liar may have replayed a message from before the cluster started afresh.
		}
		if kind == evidence.Votes && r.lies.twins != nil {
			return // The demo's liars take turns, and must not add up to f+1 reports against a backup that they deceived.
		}

		m := memberOf(cfg, peer)
		if exhibit != nil && cfg.Keyed() {
			exhibit.Key = m.Key
			r.keepExhibit(exhibit)
		}
		r.noteDissent(m, kind)
	}))

	r.events.mu.Lock()
	defer r.events.mu.Unlock()
	maps.DeleteFunc(r.events.seen, func(k eventKey, _ *eventCount) bool {
		return k.kind == consensus.EvEquivocation && memberOf(before, int(k.replica)) != memberOf(cfg, int(k.replica))
	})
}

// stepped shows each of the core's inputs to the trace and to the detector.
func (r *Replica) stepped(in *consensus.Input, out *consensus.Effects) {
	r.trace.Stepped(in, out)
	r.dissent.detector.Load().Stepped(in, out)
}

func (r *Replica) noteDissent(m evidence.Member, kind string) {
	if n, log := r.dissent.book.Note(m, kind); log {
		r.log.Warn("a peer has contradicted what was agreed (see docs/troubleshooting.md#a-replica-lies)",
			"peer", m.Index, "kind", kind, "times", n)
	}
}

func (r *Replica) falseState(peer int) { r.noteDissent(memberOf(r.config(), peer), evidence.State) }

func (r *Replica) keepExhibit(x *pbftv1.Exhibit) bool {
	kept := r.dissent.book.Keep(x)
	if kept {
		r.dissent.unsaved.Ring()
	}
	return kept
}

// Exhibits implements gateway.Member.
func (b served) Exhibits() ([]*pbftv1.Exhibit, error) { return b.dissent.book.Exhibits(), nil }

// KeepExhibit implements gateway.Member.
func (b served) KeepExhibit(exhibit *pbftv1.Exhibit) error {
	if !evidence.Conclusive(exhibit, b.disk != nil) {
		return status.Error(codes.InvalidArgument, "clients cannot submit exhibits about checkpoints, "+
			"or to a cluster without disks (see docs/troubleshooting.md#a-replica-lies)")
	}

	known := b.known.Cluster()
	if _, err := evidence.Verify(known, exhibit); err != nil {
		return status.Errorf(codes.InvalidArgument, "the exhibit proves nothing in epoch %d: %v", known.Epoch(), err)
	}

	// No signature covers the epoch field, and a wrong value would spoil the exhibit.
	exhibit.Epoch = known.Epoch()
	if b.keepExhibit(exhibit) {
		b.noteDissent(evidence.Accused(exhibit), evidence.KindOf(exhibit))
	}
	return nil
}

// storeEvidence loads the exhibits from the data directory, and then saves new ones until ctx ends. The protocol does
// not depend on them, so failures are only logged.
func (r *Replica) storeEvidence(ctx context.Context) {
	if r.disk == nil {
		return
	}

	name := filepath.Join(r.disk.dir, "log", "evidence")
	stored := &pbftv1.Evidence{}
	data, err := os.ReadFile(name)
	if err == nil {
		err = proto.Unmarshal(data, stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("the evidence cannot be read", "file", name, "err", err)
		stored.Reset()
	}

	for _, x := range stored.GetExhibits() {
		r.dissent.book.Keep(x)
		r.dissent.book.Note(evidence.Accused(x), evidence.KindOf(x))
	}

	// An exhibit that arrived just before the replica began to stop is still saved.
	for ctx.Err() == nil || len(r.dissent.unsaved) > 0 {
		select {
		case <-ctx.Done():
		case <-r.dissent.unsaved:
			data, err := proto.Marshal(&pbftv1.Evidence{Exhibits: r.dissent.book.Exhibits()})
			if err == nil {
				err = file.WriteFileAtomic(name, data)
			}
			if err != nil {
				r.log.Warn("the evidence cannot be saved; export it with pbft evidence", "err", err)
			}
		}
	}
}

func (r *Replica) collectDissent(to scrape) {
	for _, p := range r.transport.Load().Peers() {
		for _, kind := range evidence.Kinds {
			counter(to, "pbft_peer_dissent_total", "Number of times that the peer has contradicted what was agreed, by kind.",
				r.dissent.book.Count(memberOf(r.config(), p.Index), kind), "peer", strconv.Itoa(p.Index), "kind", kind)
		}
	}
}
