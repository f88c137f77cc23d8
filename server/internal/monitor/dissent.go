package monitor

import (
	"cmp"
	"hash/crc32"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A Dissent receives one case of dissent, with an exhibit if signatures prove it. The exhibit does not name a key yet.
type Dissent func(replica int, kind string, x *pbftv1.Exhibit)

// A DissentDetector watches the messages that a replica receives, and reports the peers that have sent something which
// no correct replica can have sent. It has no influence on the protocol. The replica and the simulator both use it.
//
// It compares only answers to the same question, so a peer that is slow, behind or restarted is never reported.
//
// It serves one epoch. Only the event loop may call Stepped, but any goroutine may call Reply.
type DissentDetector struct {
	self    int
	epoch   uint64
	members []int
	voters  quorum.Voters
	report  Dissent

	prepares, commits table[round, crypto.Digest]
	committed         table[uint64, crypto.Digest]
	checkpoints       table[uint64, state]
	signed            map[place]signed

	mu      sync.Mutex // mu guards replies.
	replies table[executed, uint64]
	seed    maphash.Seed
}

// unreachable is higher than any view or sequence number that a cluster can count up to.
const unreachable = 1 << 63

type round struct{ view, n uint64 }

// executed identifies one execution of a request.
type executed struct {
	client             string
	session, number, n uint64
}

// NewDissentDetector returns a detector for the epoch that the core is in.
func NewDissentDetector(core *consensus.Replica, report Dissent) *DissentDetector {
	members := core.Info().Members
	return &DissentDetector{
		self: core.Self(), epoch: core.Epoch(), members: members, voters: quorum.NewVoters(members...), report: report,
		signed: make(map[place]signed), seed: maphash.MakeSeed(),
	}
}

// Stepped looks at an input that the core has just handled. It has the signature of driver.Loop.Stepped.
func (w *DissentDetector) Stepped(in *consensus.Input, out *consensus.Effects) {
	switch {
	case out.Epoch != nil: // This iteration mixes two epochs, and the host is about to replace the detector.
	case in.Kind == consensus.InMessage && w.voters.Has(int(in.From)):
		w.received(int(in.From), in.Msg)
	case in.Kind == consensus.InFlush:
		for i := range out.Records {
			w.recorded(&out.Records[i])
		}
		for i := range out.Events {
			switch e := &out.Events[i]; e.Reason {
			case consensus.BadNewViewSet:
				w.blame(quorum.SetOf(int(e.Replica)), evidence.Views)
			case consensus.NotBoundary, consensus.TooLarge:
				w.blame(quorum.SetOf(int(e.Replica)), evidence.Messages)
			default: // The other reasons can also apply to a correct peer.
			}
		}
	}
}

func (w *DissentDetector) received(from int, m message.Message) {
	switch m := m.(type) {
	case *message.PrePrepare:
		if m.Batch == nil || from != w.primary(m.View) {
			w.blame(quorum.SetOf(from), evidence.Proposals)
		} else {
			w.prepare(from, round{view: m.View, n: m.Batch.Header.N}, m.Batch.Digest)
		}
	case *message.Prepare:
		w.prepare(from, round{view: m.View, n: m.N}, m.Digest)
	case *message.Commit: // Even a faulty primary can get only one batch prepared in each round.
		w.blame(w.commits.vote(from, m.N, round{view: m.View, n: m.N}, m.Digest, w.certain), evidence.Votes)
	case *message.Committed:
		for _, e := range m.Entries {
			w.blame(w.committed.vote(from, e.N, e.N, e.Digest, w.certain), evidence.Votes)
		}
	case *message.Status:
		if max(m.View, m.LastExecuted, m.LastCommitted) >= unreachable {
			w.blame(quorum.SetOf(from), evidence.Messages)
		}
	case *message.Checkpoint:
		if int(m.Replica) == from { // Anybody else may be replaying a vote from an abandoned seal.
			w.checkpoint(m)
		}
	case *message.ViewChange:
		w.compareSigned(evidence.ViewChange, signed{
			m:         m,
			replica:   int(m.Replica),
			number:    m.NewView,
			signature: &m.Signature,
		}, m.NewView%keptViews)
		if int(m.Replica) == from {
			w.viewChange(from, m)
		}
	case *message.NewView:
		w.compareSigned(evidence.NewView, signed{
			m:         m,
			replica:   int(m.Replica),
			number:    m.View,
			signature: &m.Signature,
		}, m.View%keptViews)
	}
}

// viewChange compares what a replica claims to have prepared with the Commits. A correct replica sends a Commit exactly
// when it has prepared a batch, and remembers the latest one for each number above its checkpoint.
func (w *DissentDetector) viewChange(from int, m *message.ViewChange) {
	wrong := m.NewView >= unreachable
	for _, p := range m.P {
		_, _, refuted := w.commits.compare(p.N, round{view: p.View, n: p.N}, p.Digest)
		wrong = wrong || refuted
	}
	for _, e := range w.commits.row(from) {
		if r := e.question; r.n > m.H && r.view < m.NewView {
			i, ok := slices.BinarySearchFunc(m.P, r.n, func(p message.PQ, n uint64) int { return cmp.Compare(p.N, n) })
			wrong = wrong || !ok || m.P[i].View < r.view
		}
	}
	if wrong {
		w.blame(quorum.SetOf(from), evidence.Views)
	}
}

// recorded takes this replica's own statements from its log.
func (w *DissentDetector) recorded(r *consensus.Record) {
	switch r.Kind {
	case consensus.RecAccept:
		w.prepare(w.self, round{view: r.View, n: r.N}, r.Digest)
	case consensus.RecPrepared:
		w.blame(w.commits.vote(w.self, r.N, round{view: r.View, n: r.N}, r.Digest, w.certain), evidence.Votes)
	case consensus.RecCommitted:
		w.blame(w.committed.vote(w.self, r.N, r.N, r.Digest, w.certain), evidence.Votes)
	case consensus.RecStable:
		for i := range r.Certificate.Votes {
			w.checkpoint(&r.Certificate.Votes[i])
		}
	default:
	}
}

// prepare records a proposal or a Prepare. A backup may have prepared whatever a faulty primary sent it, so only the
// primary can blame it for that, and the others only for contradicting itself. The primary is also blamed if f+1
// backups have prepared something other than what it told this replica, since one of them is correct.
func (w *DissentDetector) prepare(from int, r round, d crypto.Digest) {
	primary := w.primary(r.view)
	kind := evidence.Votes
	if from == primary {
		kind = evidence.Proposals
	}
	if e := w.prepares.put(from, r.n, r, d); (e.answer != d || max(r.view, r.n) >= unreachable) && e.blame() {
		w.blame(quorum.SetOf(from), kind)
	}
	if told := w.prepares.find(primary, r.n, r); told != nil && (from == primary || d != told.answer) {
		_, others, _ := w.prepares.compare(r.n, r, told.answer)
		if primary == w.self {
			w.blame(w.prepares.blame(others, r.n, r), evidence.Votes)
		} else if w.certain(others) && told.blame() {
			w.blame(quorum.SetOf(primary), evidence.Proposals)
		}
	}
}

// Reply looks at a reply, this replica's own or a peer's, for a caller that talks to this replica only.
func (w *DissentDetector) Reply(from int, epoch uint64, m *message.Reply) {
	r := &m.Result
	if epoch != w.epoch || !w.voters.Has(from) || r.Status != request.StatusOK || r.Tombstone {
		return // The other statuses, and whether a result is still kept, depend on the sender's progress.
	}

	slot := uint64(crc32.ChecksumIEEE([]byte(m.Client))) + r.Number
	value := maphash.Bytes(w.seed, r.Value)

	w.mu.Lock()
	defer w.mu.Unlock()
	q := executed{client: m.Client, session: m.Session, number: r.Number, n: r.N}
	w.blame(w.replies.vote(from, slot, q, value, w.voters.Vouch), evidence.Results)
}

func (w *DissentDetector) primary(view uint64) int {
	return w.members[protocol.Primary(view, len(w.members))]
}

// certain reports whether a set includes a correct replica. It is not used for results and states, where this replica
// may be wrong without knowing it.
func (w *DissentDetector) certain(s quorum.Set) bool { return s.Has(w.self) || w.voters.Vouch(s) }

func (w *DissentDetector) blame(replicas quorum.Set, kind string) {
	for i := range replicas.Without(w.self).All() {
		w.report(i, kind, nil)
	}
}
