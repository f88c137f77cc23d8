package gateway

import (
	"context"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// checkProxysID refuses a question about a client id that a proxy has given out. The proxy translates such an id, but a
// replica would find no request under it, and report an executed write as not executed.
func (s *Server) checkProxysID(client string) error {
	if !s.hasReplica {
		return nil
	}
	if err := request.CheckInCluster(client); err != nil {
		return invalid("client", "%v", err)
	}
	return nil
}

// checkCallersForm precedes the answer that a request has not been executed. A proxy adds its name to its callers' ids,
// so it finds nothing under one that was copied from a receipt or the access log, and has the name already.
func (s *Server) checkCallersForm(ctx context.Context, client string, number uint64) error {
	other := s.role.asCaller(client)
	if s.role.idInCluster(other) == s.role.idInCluster(client) || request.CheckClient(other) != nil {
		return nil
	}

	found, err := s.role.anyOutcome(ctx, other, number)
	if err != nil || found.result.Status == request.StatusNotExecuted {
		return err
	}
	return invalid("client", "%v", request.OtherForm(client, other, number))
}
