package wal

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A liveRecord is a record that is needed until a newer one supersedes it. It is stored in encoded form,
// because every segment begins with a copy of all live records.
type liveRecord struct {
	kind consensus.RecordKind
	// key distinguishes live records of the same kind. It is a replica, a sequence number or a view.
	key uint64
	// epoch is the epoch of a new view or view change, and zero for other kinds.
	epoch uint64
	bytes []byte
}

// liveRecords is the set of live records, sorted by rank and then by key: first the records about the replica
// itself, then certificates, then checkpoint votes and views. A replica restores them in this order.
type liveRecords struct {
	all []liveRecord
	// free holds the buffers of deleted records, for reuse.
	free [][]byte
	// epoch is the epoch of the newest RecEpoch.
	epoch uint64
}

// rank returns the sort position of a kind among the live records, or 0 if records of that kind are never live.
func rank(k consensus.RecordKind) int { return 1 + slices.Index(liveKinds[:], k) }

var liveKinds = [...]consensus.RecordKind{
	consensus.RecEpoch, consensus.RecRejoin, consensus.RecJoined, consensus.RecLost, consensus.RecStarted,
	consensus.RecSeen,
	consensus.RecStable, consensus.RecCheckpoint, consensus.RecNewView, consensus.RecViewChange,
}

// stableKept is the number of stable checkpoints that are live. The state of the previous checkpoint is kept as
// well as the latest, and needs its certificate.
const stableKept = 2

// note updates the set with a new record, deleting any live records that it supersedes.
func (s *liveRecords) note(r *consensus.Record) {
	if rank(r.Kind) == 0 || s.isOver(r) {
		return
	}

	switch r.Kind {
	case consensus.RecEpoch:
		s.endEpoch(r)
		s.put(liveRecord{kind: r.Kind}, r)
	case consensus.RecSeen:
		s.put(liveRecord{kind: r.Kind, key: uint64(r.Replica)}, r)
	case consensus.RecStable:
		s.stable(r)
	case consensus.RecCheckpoint:
		// A vote is no longer needed once its checkpoint, or a later one, is stable.
		if proof := s.newest(consensus.RecStable); proof == nil || r.N > proof.key {
			s.put(liveRecord{kind: r.Kind, key: r.N}, r)
		}
	case consensus.RecNewView, consensus.RecViewChange:
		s.view(r)
	default:
		s.put(liveRecord{kind: r.Kind}, r)
	}
}

// isOver reports whether a record holds a message from an epoch that has ended. Earlier releases wrote such records.
func (s *liveRecords) isOver(r *consensus.Record) bool {
	return r.Msg != nil && epochOf(r.Msg) < s.epoch
}

// endEpoch deletes the records that a new epoch makes obsolete: this replica's votes, and the details of the votes
// seen from other replicas. It keeps the fact that a peer has voted, and it keeps RecLost unless this replica votes in
// the new epoch. It also keeps the record of the last saved state, which is a RecSeen that names this replica.
func (s *liveRecords) endEpoch(r *consensus.Record) {
	s.epoch = r.View

	for i := len(s.all) - 1; i >= 0; i-- {
		switch f := &s.all[i]; {
		case f.kind == consensus.RecRejoin, f.kind == consensus.RecStable:
			// These outlive the epoch.
		case f.kind == consensus.RecLost && !r.Selected:
			// This replica does not vote in the new epoch either.
		case f.kind != consensus.RecSeen:
			s.remove(i)
		case f.key != uint64(r.Replica):
			// Reduce the record to the bare fact that the peer has voted.
			f.bytes = appendRecord(f.bytes[:0], &consensus.Record{Kind: consensus.RecSeen, Replica: message.ReplicaID(f.key)})
		}
	}
}

// stable adds a certificate. It keeps only the newest stableKept certificates, and deletes the checkpoint votes
// up to the newest of them.
func (s *liveRecords) stable(r *consensus.Record) {
	s.put(liveRecord{kind: r.Kind, key: r.N}, r)

	// Going backwards meets the newest certificates first, and removing a record does not move those still to come.
	newest := s.newest(consensus.RecStable).key
	count := 0
	for i := len(s.all) - 1; i >= 0; i-- {
		switch f := &s.all[i]; f.kind {
		case consensus.RecCheckpoint:
			if f.key <= newest {
				s.remove(i)
			}
		case consensus.RecStable:
			count++
			if count > stableKept {
				s.remove(i)
			}
		}
	}
}

// view adds a new view or a view change. It keeps the newest new view, and also the newest view change if that
// is for a higher view. If two new-view records are for the same view, the later one wins.
func (s *liveRecords) view(r *consensus.Record) {
	added := liveRecord{kind: r.Kind, epoch: epochOf(r.Msg), key: r.View}
	old := s.newest(r.Kind)
	installed := s.newest(consensus.RecNewView)
	switch {
	case old != nil && added.before(old):
		return
	case r.Kind == consensus.RecViewChange && installed != nil && !installed.before(&added):
		return
	}

	if old != nil {
		s.remove(s.find(old))
	}
	s.put(added, r)

	// A view change has served its purpose once its view, or a later one, is installed.
	asked := s.newest(consensus.RecViewChange)
	if r.Kind == consensus.RecNewView && asked != nil && !added.before(asked) {
		s.remove(s.find(asked))
	}
}

// before reports whether f is for an earlier view than o.
func (f *liveRecord) before(o *liveRecord) bool {
	return f.epoch < o.epoch || (f.epoch == o.epoch && f.key < o.key)
}

func epochOf(m message.Message) uint64 {
	switch m := m.(type) {
	case *message.NewView:
		return m.Epoch
	case *message.ViewChange:
		return m.Epoch
	case *message.Checkpoint:
		return m.Epoch
	case *message.EpochStart:
		return m.Number()
	default:
		return 0
	}
}

// newest returns the live record of kind k with the highest key, or nil if there is none.
func (s *liveRecords) newest(k consensus.RecordKind) *liveRecord {
	for i := len(s.all) - 1; i >= 0; i-- {
		if s.all[i].kind == k {
			return &s.all[i]
		}
	}
	return nil
}

// find returns the index of a live record, or the index at which it should be inserted.
func (s *liveRecords) find(f *liveRecord) int {
	at := len(s.all)
	for at > 0 && f.compare(&s.all[at-1]) <= 0 {
		at--
	}
	return at
}

// compare orders live records by rank, and then by key.
func (f *liveRecord) compare(o *liveRecord) int {
	return cmp.Or(cmp.Compare(rank(f.kind), rank(o.kind)), cmp.Compare(f.key, o.key))
}

// put inserts or replaces a live record.
func (s *liveRecords) put(f liveRecord, r *consensus.Record) {
	at := s.find(&f)
	if at < len(s.all) && s.all[at].kind == f.kind && s.all[at].key == f.key {
		s.remove(at)
	}

	if n := len(s.free); n > 0 {
		f.bytes = s.free[n-1][:0]
		s.free = s.free[:n-1]
	}
	f.bytes = appendRecord(f.bytes, r)
	s.all = slices.Insert(s.all, at, f)
}

func (s *liveRecords) remove(i int) {
	if len(s.free) < stableKept {
		s.free = append(s.free, s.all[i].bytes)
	}
	s.all = slices.Delete(s.all, i, i+1)
}

// append appends the number of live records to b, followed by the records themselves.
func (s *liveRecords) append(b []byte) []byte {
	b = crypto.AppendU32(b, uint32(len(s.all)))
	for i := range s.all {
		b = append(b, s.all[i].bytes...)
	}
	return b
}

// numberOf returns the highest sequence number that must be released before the segment holding r can be
// recycled, or 0 if there is none. For a new view, that is the highest number accepted in its set of view
// changes, because the new view selects digests up to there.
func numberOf(r *consensus.Record) (n uint64) {
	switch r.Kind {
	case consensus.RecAccept, consensus.RecPrepared, consensus.RecCommitted, consensus.RecBody:
		return r.N
	case consensus.RecNewView:
		for _, m := range r.Set {
			for i := range m.Q {
				n = max(n, m.Q[i].N)
			}
		}
	}
	return n
}
