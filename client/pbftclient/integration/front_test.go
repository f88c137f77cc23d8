//go:build !quick

package integration_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A front is a proxy between clients and a real replica, which can lie in that replica's name.
type front struct {
	pbftv1.UnimplementedClientServiceServer
	pbftv1.UnimplementedFollowServiceServer
	feeds   pbftv1.FollowServiceClient
	addr    string
	server  *grpc.Server
	replica pbftv1.ClientServiceClient
	streams atomic.Int32 // the number of open streams

	// lock holds a token while lies is in use. It is not a mutex, because a lie may block, and
	// waiting for a mutex stops the fake clock.
	lock chan struct{}
	lies frontLies
}

// frontLies holds functions that modify messages in place. Any of them may be nil.
type frontLies struct {
	request  func(*pbftv1.SessionRequest)
	response func(*pbftv1.SessionResponse)
	page     func(*pbftv1.FollowResponse)
}

func startFronts(t *testing.T, c *replicatest.Cluster) (all []*front) {
	for i := range c.Config.Nodes {
		ln := testport.Listen(t)
		f := &front{addr: ln.Addr().String(), server: grpc.NewServer(), replica: pbftv1.NewClientServiceClient(c.Conn(i))}
		f.lock = make(chan struct{}, 1)
		f.feeds = pbftv1.NewFollowServiceClient(c.Conn(i))
		pbftv1.RegisterClientServiceServer(f.server, f)
		pbftv1.RegisterFollowServiceServer(f.server, f)
		go func() { _ = f.server.Serve(ln) }()
		t.Cleanup(f.server.Stop)
		all = append(all, f)
	}
	return all
}

func (f *front) lie(lies frontLies) {
	f.lock <- struct{}{}
	f.lies = lies
	<-f.lock
}

func (f *front) Session(client grpc.BidiStreamingServer[pbftv1.SessionRequest, pbftv1.SessionResponse]) error {
	f.streams.Add(1)
	defer f.streams.Add(-1)
	replica, err := f.replica.Session(client.Context())
	if err != nil {
		return err
	}
	go func() { _ = pass(f, client.Recv, &f.lies.request, replica.Send) }()
	return pass(f, replica.Recv, &f.lies.response, client.Send)
}

func (f *front) Follow(in *pbftv1.FollowRequest, client grpc.ServerStreamingServer[pbftv1.FollowResponse]) error {
	replica, err := f.feeds.Follow(client.Context(), in)
	if err != nil {
		return err
	}
	return pass(f, replica.Recv, &f.lies.page, client.Send)
}

func pass[M any](f *front, receive func() (M, error), change *func(M), send func(M) error) error {
	for {
		m, err := receive()
		if err != nil {
			return err
		}
		f.lock <- struct{}{}
		if *change != nil {
			(*change)(m)
		}
		<-f.lock
		if err := send(m); err != nil {
			return err
		}
	}
}

// streamLog is a log handler that tracks a client's switches between one stream and all streams.
type streamLog struct {
	slog.Handler
	returns  atomic.Int64 // how often the client has returned to all streams
	vouching atomic.Int64 // the number of replicas that vouch while the client has one stream
}

func (*streamLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *streamLog) Handle(_ context.Context, line slog.Record) error {
	if line.Message == "streams to all replicas" {
		l.vouching.Store(0)
		l.returns.Add(1)
	}
	for a := range line.Attrs {
		if a.Key == "vouching" {
			l.vouching.Store(a.Value.Int64())
		}
	}
	return nil
}
