package gateway

import (
	"context"
	"net/http"
	"sync"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A frontDoor owns the ports of a proxy, and decides who may call it. Package door, which is in a higher layer,
// describes the methods.
type frontDoor interface {
	// Attach receives the servers that the door is to run, in place of Server.Serve.
	Attach(ingress.Servers)

	ChecksPasswords() bool
	Protects(r *http.Request) bool
	AdmitRequest(w http.ResponseWriter, r *http.Request) (_ context.Context, release func(), _ error)
	GuardUnary(grpc.MethodHandler) grpc.MethodHandler
	GuardStream(grpc.StreamHandler) grpc.StreamHandler
	GRPCOptions() []grpc.ServerOption

	// NoteWrite names the request of a call in the access log, by its client id in the cluster.
	NoteWrite(ctx context.Context, client string, number uint64, repeated bool)
}

// A doorKeeper is a stand-in that has a door.
type doorKeeper interface {
	frontDoor
	// OnNewKey receives a function to call when the stand-in has moved to another key.
	OnNewKey(func())
	// ForwardFromStream is like StandIn.Forward. It logs each write, as part of the stream that ctx belongs to.
	ForwardFromStream(ctx context.Context, g request.GroupView, decided func(refusal error)) consensus.Reason
}

// noDoor is the frontDoor of a replica, which has a port of its own and knows its callers by their keys.
type noDoor struct{}

func (noDoor) Attach(ingress.Servers)                              {}
func (noDoor) ChecksPasswords() bool                               { return false }
func (noDoor) Protects(*http.Request) bool                         { return false }
func (noDoor) GuardUnary(h grpc.MethodHandler) grpc.MethodHandler  { return h }
func (noDoor) GuardStream(h grpc.StreamHandler) grpc.StreamHandler { return h }
func (noDoor) GRPCOptions() []grpc.ServerOption                    { return nil }
func (noDoor) NoteWrite(context.Context, string, uint64, bool)     {}

func (noDoor) AdmitRequest(_ http.ResponseWriter, r *http.Request) (context.Context, func(), error) {
	return r.Context(), func() {}, nil
}

// noteOrder names the request of a call in the access log, unless it is a read.
func (s *Server) noteOrder(ctx context.Context, o *order) {
	var r request.Request
	if cursor := o.group.Cursor(); cursor.Next(&r) && r.Kind != request.KindRead {
		s.role.door().NoteWrite(ctx, s.role.idInCluster(o.client), o.number, false)
	}
}

// servers describes the gateway to a door.
func (s *Server) servers() ingress.Servers {
	open, silent := s.connLimits()
	return ingress.Servers{
		ServeGRPC: s.serveGRPC, HTTP: s.http, HangUp: s.limiter.CloseAll, MaxOpen: open, MaxPending: silent,
		Beside: func() error {
			var watchers sync.WaitGroup
			s.startWatchers(&watchers)
			watchers.Wait()
			return nil
		},
	}
}
