package etcdproxy

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// LeaseGrant implements pb.LeaseServer. If the caller leaves the id to the server, the proxy picks a random one.
func (p *proxy) LeaseGrant(ctx context.Context, in *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	pickID := in.GetID() == 0
	for {
		id := in.GetID()
		if pickID {
			id = 1 + rand.Int64N(math.MaxInt64)
		}

		r, err := p.changeLease(ctx, &op.Op{Kind: op.KindGrant, Lease: id, TTL: in.GetTTL()})
		if pickID && errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		return &pb.LeaseGrantResponse{Header: p.header(r.Revision), ID: id, TTL: r.TTL}, nil
	}
}

// LeaseRevoke implements pb.LeaseServer.
func (p *proxy) LeaseRevoke(ctx context.Context, in *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	r, err := p.change(ctx, &op.Op{Kind: op.KindRevoke, Lease: in.GetID()})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: p.header(r.Revision)}, nil
}

// LeaseTimeToLive implements pb.LeaseServer.
func (p *proxy) LeaseTimeToLive(
	ctx context.Context, in *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	r, err := p.describeLease(ctx, &op.Op{Kind: op.KindTimeToLive, Lease: in.GetID(), WithKeys: in.GetKeys()})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseTimeToLiveResponse{
		Header: p.header(r.Revision), ID: in.GetID(), TTL: r.TTL, GrantedTTL: r.GrantedTTL, Keys: r.Keys,
	}, nil
}

// LeaseLeases implements pb.LeaseServer. A long list is read in pages, so it is not a snapshot.
func (p *proxy) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	out := new(pb.LeaseLeasesResponse)
	from := int64(0)
	for {
		r, err := p.store.do(ctx, &op.Op{Kind: op.KindLeases, Lease: from})
		if err != nil {
			return nil, err
		}

		for _, id := range r.Leases {
			out.Leases = append(out.Leases, &pb.LeaseStatus{ID: id})
			from = id + 1
		}
		if !r.More {
			out.Header = p.header(r.Revision)
			return out, nil
		}
	}
}

// A renewal is a keep-alive that is under way. Its response and error are valid once done is closed.
type renewal struct {
	done     chan struct{}
	response *pb.LeaseKeepAliveResponse
	err      error
}

// LeaseKeepAlive implements pb.LeaseServer. A client renews all its leases on one stream, so the renewals are ordered
// concurrently. They are answered in the order of the requests.
func (p *proxy) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx := stream.Context()
	renewals := make(chan *renewal, maxKeepAlives)
	go p.startRenewals(stream, renewals) // The goroutine exits no later than the stream ends.

	for {
		var r *renewal
		select {
		case r = <-renewals:
		case <-ctx.Done():
			return endedBy(ctx)
		}

		<-r.done // The renewal uses ctx too, so this wait ends when ctx does.
		if errors.Is(r.err, io.EOF) {
			return nil
		}
		if r.err != nil {
			return r.err
		}

		if err := stream.Send(r.response); err != nil {
			return err
		}
	}
}

// startRenewals starts a renewal for each request on the stream. Once Recv fails, it queues a final renewal that holds
// only the error.
func (p *proxy) startRenewals(stream pb.Lease_LeaseKeepAliveServer, renewals chan<- *renewal) {
	ctx := stream.Context()
	for {
		in, err := stream.Recv()

		// The renewal is queued before it starts, so that the queue's capacity limits the goroutines.
		r := &renewal{done: make(chan struct{}), err: err}
		if wait.Send(ctx, renewals, r) != nil {
			return
		}
		if err != nil {
			close(r.done)
			return
		}

		go func() {
			defer close(r.done)
			r.response, r.err = p.renew(ctx, in.GetID())
		}()
	}
}

func (p *proxy) renew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	r, err := p.changeLease(privateapi.AsKeepAlive(ctx), &op.Op{Kind: op.KindKeepAlive, Lease: id})
	if errors.Is(err, rpctypes.ErrGRPCTimeout) && p.store.quorum.lost() {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	if err != nil {
		return nil, err
	}
	return &pb.LeaseKeepAliveResponse{Header: p.header(r.Revision), ID: id, TTL: r.TTL}, nil
}
