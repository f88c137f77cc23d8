package etcdproxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// Status implements pb.MaintenanceServer. The revision stands in for Raft's index, which tools expect to grow.
func (p *proxy) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	s, err := p.store.status(ctx)
	if err != nil {
		return nil, err
	}

	out := &pb.StatusResponse{
		Header:           p.header(s.Revision),
		Version:          version,
		StorageVersion:   version,
		Leader:           p.memberID,
		DbSize:           s.Used,
		DbSizeInUse:      s.Used,
		DbSizeQuota:      s.Limit,
		DowngradeInfo:    new(pb.DowngradeInfo),
		RaftTerm:         1,
		RaftIndex:        uint64(s.Revision),
		RaftAppliedIndex: uint64(s.Revision),
	}
	for _, alarm := range p.alarms(s) {
		out.Errors = append(out.Errors, fmt.Sprintf("memberID:%d alarm:%v", alarm.GetMemberID(), alarm.GetAlarm()))
	}
	return out, nil
}

func (p *proxy) alarms(status *op.Result) []*pb.AlarmMember {
	if !status.Full {
		return nil
	}
	return []*pb.AlarmMember{{MemberID: p.memberID, Alarm: pb.AlarmType_NOSPACE}}
}

// Alarm implements pb.MaintenanceServer. NOSPACE lasts for as long as the store is full, so disarming has no effect.
func (p *proxy) Alarm(ctx context.Context, in *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if in.GetAction() != pb.AlarmRequest_GET && in.GetAction() != pb.AlarmRequest_DEACTIVATE {
		return nil, unsupported("raising an alarm", "to stop writes, restart the proxies with --read-only")
	}

	s, err := p.store.status(ctx)
	if err != nil {
		return nil, err
	}

	out := &pb.AlarmResponse{Header: p.header(s.Revision)}
	if in.GetAction() == pb.AlarmRequest_GET && in.GetAlarm() != pb.AlarmType_CORRUPT {
		out.Alarms = p.alarms(s)
	}
	return out, nil
}

// Defragment implements pb.MaintenanceServer. It has nothing to do, because a compaction frees the space by itself.
func (p *proxy) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{Header: p.header(p.store.reported.Load())}, nil
}

// HashKV implements pb.MaintenanceServer. It covers the pairs at the compacted revision, and the changes since.
func (p *proxy) HashKV(ctx context.Context, in *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	now, err := p.store.status(ctx)
	if err != nil {
		return nil, err
	}

	revision := in.GetRevision()
	if revision <= 0 {
		revision = now.Revision
	}
	switch {
	case revision > now.Revision:
		return nil, rpctypes.ErrGRPCFutureRev
	case revision < now.Compacted:
		return nil, rpctypes.ErrGRPCCompacted
	}

	compacted := now.Compacted
	hash, err := p.hashHistory(ctx, compacted, revision)
	if errors.Is(err, rpctypes.ErrGRPCCompacted) { // A crowded store never stops discarding its history.
		compacted = revision
		hash, err = p.hashHistory(ctx, compacted, revision)
	}
	if err != nil {
		return nil, err
	}

	return &pb.HashKVResponse{
		Header:          p.header(now.Revision),
		Hash:            hash,
		HashRevision:    revision,
		CompactRevision: cmp.Or(compacted, -1), // etcd reports -1 until the first compaction.
	}, nil
}

// hashHistory hashes the pairs at the revision compacted, and the later changes up to the revision last.
func (p *proxy) hashHistory(ctx context.Context, compacted, last int64) (uint32, error) {
	hash := fnv.New32a()
	err := p.history(ctx, compacted+1, last, func(pairs []op.Pair) error {
		for _, kv := range pairs {
			fmt.Fprintf(hash, "%x %x %d %d %d %d\n", kv.Key, kv.Value, kv.Create, kv.Mod, kv.Version, kv.Lease)
		}
		return nil
	})
	return hash.Sum32(), err
}

// Hash implements pb.MaintenanceServer.
func (p *proxy) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	r, err := p.HashKV(ctx, nil)
	return &pb.HashResponse{Header: r.GetHeader(), Hash: r.GetHash()}, err
}
