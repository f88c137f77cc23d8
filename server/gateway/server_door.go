package gateway

import (
	"context"
	"net/http"
	"sync"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/base/ingress"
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
}

// noDoor is the frontDoor of a replica, which has a port of its own and knows its callers by their keys.
type noDoor struct{}

func (noDoor) Attach(ingress.Servers)                              {}
func (noDoor) ChecksPasswords() bool                               { return false }
func (noDoor) Protects(*http.Request) bool                         { return false }
func (noDoor) GuardUnary(h grpc.MethodHandler) grpc.MethodHandler  { return h }
func (noDoor) GuardStream(h grpc.StreamHandler) grpc.StreamHandler { return h }
func (noDoor) GRPCOptions() []grpc.ServerOption                    { return nil }

func (noDoor) AdmitRequest(_ http.ResponseWriter, r *http.Request) (context.Context, func(), error) {
	return r.Context(), func() {}, nil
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
