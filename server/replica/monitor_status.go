package replica

import (
	"context"
	"encoding/hex"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Status returns everything that GetStatus reports.
func (b served) Status(ctx context.Context) (*pbftv1.GetStatusResponse, error) {
	r := b.Replica
	info, cert, err := r.position(ctx)
	if err != nil {
		return nil, err
	}

	status, why := r.effectiveStatus()
	n := len(r.members())
	s := &pbftv1.GetStatusResponse{
		Index: uint32(r.o.Index), ClusterId: r.cluster[:], Version: r.o.Version, Epoch: r.epochNumber(),
		Incarnation: r.incarnation(),
		View:        info.View, Primary: uint32(info.Primary), Status: pbftv1.ReplicaStatus(status),
		Replicas: uint32(n), MaxFaulty: uint32(protocol.MaxFaulty(n)), Quorum: uint32(protocol.Quorum(n)),
		LowWatermark: info.LowWatermark, HighWatermark: info.LowWatermark + uint64(r.config().Window()),
		LastExecuted: info.LastExecuted, LastCommitted: info.LastCommitted,
		Installing:      info.Installing,
		PendingRequests: uint64(info.Pending), PendingBytes: uint64(info.PendingBytes),
		Complaints: r.complaints.Load(), UptimeS: uint64(time.Since(r.started).Seconds()),
		Pid: uint32(os.Getpid()), Durability: r.config().Durability, ClientAuth: r.config().ClientAuth,
		StateMachine: r.config().StateMachine, DevelopmentKeys: !r.config().Keyed(), LossPercent: r.config().LossPercent,
		QuorumConnected: r.connected() >= r.quorum(),
		Turns:           r.iterations.status(), Syncs: r.syncs.status(),
	}
	s.RulesVersion = r.config().RulesVersion
	s.AppVersion = r.config().AppVersion
	s.MaxRulesVersion = rules.Latest
	s.MaxAppVersion = r.maxAppVersion()
	s.ClusterIdHex = hex.EncodeToString(r.cluster[:])
	s.NextKey, s.NextKeyError = r.nextKey()
	s.StaleFile = r.staleFile()
	s.LongWaits = r.waits.Status()
	s.Stalled = info.NeedsState || info.StalledFor > 0
	s.LowDisks = indexesIn(info.LowDisks)
	s.WritesRefused = info.WritesRefused
	s.ClockAheadS = uint64(r.clockAhead(&info).Seconds())

	addUsage(s)
	if d := r.disk; d != nil {
		s.DataDir = d.dir
		s.DiskFreeBytes = r.lastSpace().Free
		s.LogBytes, s.StateBytes = d.store.Usage()
	}

	if err := b.Ready(); err != nil {
		s.StatusReason = err.Error()
	} else if status != message.Normal {
		s.StatusReason = why
	}

	if err := r.addExecuted(ctx, s, &cert); err != nil {
		return nil, err
	}
	r.addPeers(s, &info)
	return s, nil
}

// addUsage adds the CPU time and the memory of the process. Values that cannot be read are 0.
func addUsage(s *pbftv1.GetStatusResponse) {
	u := platform.OwnUsage()
	s.CpuUserUs = uint64(u.User.Microseconds())
	s.CpuSystemUs = uint64(u.System.Microseconds())
	s.ResidentBytes = u.Resident
	s.ResidentPeakBytes = u.Peak
}

// position returns the state of the core. If the event loop does not answer in time, it falls back to the last
// published state, because that is when operators need the status most.
func (r *Replica) position(ctx context.Context) (consensus.Info, message.Certificate, error) {
	type answer struct {
		info consensus.Info
		cert message.Certificate
	}

	limited, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	a, err := askLoop(limited, r, func() answer { return answer{info: r.core.Info(), cert: *r.core.Certificate()} })
	if err == nil {
		return a.info, a.cert, nil
	}

	if p := r.loopState.Load(); p != nil && limited.Err() != nil && ctx.Err() == nil {
		return p.info, message.Certificate{}, nil
	}
	return consensus.Info{}, message.Certificate{}, err
}

// addExecuted adds the executor's values to a status. It leaves them out if the executor does not answer in time.
func (r *Replica) addExecuted(ctx context.Context, to *pbftv1.GetStatusResponse, cert *message.Certificate) error {
	limited, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	// The query may still run after this function has given up, so it must not write to the caller's message.
	got, err := inspectExecutor(limited, r.exec, func(e *execution.Engine) *pbftv1.GetStatusResponse {
		s := &pbftv1.GetStatusResponse{History: r.historyStatus(e.HistoryStatus())}
		s.ExecutedRequests = e.ExecutedRequests()
		s.HistoryFirst = e.HistoryFirst()
		s.Clients = uint64(e.Clients())
		s.Saved = e.SavedN()
		addCapacity(s, capacityOf(e))
		s.NearlyFullSpaces = nearlyFullSpaces(e)
		s.Program = programOf(e)
		s.Timers = r.exec.timerStatus()
		s.TimeAheadS = uint64(r.timeAhead(e).Seconds())

		if p := e.Progress(); p != nil {
			s.StateTransfer = &pbftv1.StateTransfer{
				Pieces: uint64(p.Pieces), PiecesDone: uint64(p.Done), Bytes: p.Bytes,
				ElapsedMs: p.Ticks * uint64(tick/time.Millisecond),
			}
		}

		s.Checkpoint = &pbftv1.CheckpointInfo{}
		if len(cert.Votes) == 0 {
			return s
		}
		s.Checkpoint.N = cert.N()
		s.Checkpoint.Digest = cert.Votes[0].Digest[:]
		for i := range cert.Votes {
			s.Checkpoint.Signers = append(s.Checkpoint.Signers, uint32(cert.Votes[i].Replica))
		}
		if st := e.CheckpointState(cert.N()); st != nil {
			s.Checkpoint.AppRoot = st.AppRoot[:]
			s.Checkpoint.ClientsRoot = st.ClientsRoot[:]
			s.Checkpoint.HistoryRoot = st.HistoryRoot[:]
		}
		return s
	})
	if err != nil {
		if limited.Err() != nil && ctx.Err() == nil {
			err = nil
		}
		return err
	}

	proto.Merge(to, got)
	return nil
}

// addPeers adds the links, the last status of each peer, and the counters.
func (r *Replica) addPeers(s *pbftv1.GetStatusResponse, info *consensus.Info) {
	cfg := r.config()
	totals, rejected, equivocations := r.events.counters()
	for _, p := range r.transport.Load().Peers() {
		last := lastStatus(info, p.Index)
		s.Peers = append(s.Peers, &pbftv1.PeerInfo{
			Index: uint32(p.Index), Address: p.Address, Connected: p.Connected,
			View: last.View, Status: pbftv1.ReplicaStatus(last.Status), LastExecuted: last.LastExecuted, LowWatermark: last.H,
			Rejected: rejected[p.Index] + p.Rejected, Equivocations: equivocations[p.Index],
			Dropped: p.Dropped, QueuedBytes: uint64(p.QueuedBytes), LastError: p.LastError, Key: memberOf(cfg, p.Index).Key,
			Unlinked: indexesIn(p.Unlinked), Stalled: last.Stalled,
		})
		r.dissent.book.Describe(s.Peers[len(s.Peers)-1])
	}

	for _, name := range slices.Sorted(maps.Keys(totals)) {
		s.Counters = append(s.Counters, &pbftv1.Counter{Name: name, Value: totals[name]})
	}
	s.Counters = append(s.Counters, r.gateway.Counters()...)
	slices.SortFunc(s.Counters, func(a, b *pbftv1.Counter) int { return strings.Compare(a.GetName(), b.GetName()) })
}

// indexesIn lists the replicas in a bitmap.
func indexesIn(bitmap uint64) (indexes []uint32) {
	for i := range quorum.Set(bitmap).All() {
		indexes = append(indexes, uint32(i))
	}
	return indexes
}

// logEntry converts an executed batch to its API form.
func logEntry(e *execution.LogEntry) *pbftv1.LogEntry {
	h := &e.Header
	out := &pbftv1.LogEntry{
		Header: &pbftv1.Header{Epoch: h.Epoch, N: h.N, WallUs: h.WallUS, Count: h.Count, Bytes: h.Bytes,
			GroupsRoot: h.GroupsRoot[:]},
		Digest: e.Digest[:], View: e.View, TimeUs: e.TimeUS,
	}

	for i := range e.Requests {
		q := &e.Requests[i]
		out.Requests = append(out.Requests, &pbftv1.LoggedRequest{
			Client: q.Client, Session: q.Session, Number: q.Number, Kind: pbftv1.RequestKind(q.Kind), Op: q.Op,
			Origin: uint32(q.Origin), Status: pbftv1.ReplyStatus(q.Status), Executed: q.Executed,
		})
	}
	return out
}
