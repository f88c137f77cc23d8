package gateway

import "github.com/pbft-go/pbft/internal/protocol/identity"

// checkProxysID refuses a question about a client id that a proxy has given out. The proxy translates such an id, but a
// replica would find no request under it, and report an executed write as not executed.
func (s *Server) checkProxysID(client string) error {
	if !s.hasReplica {
		return nil
	}
	if err := identity.CheckInCluster(client); err != nil {
		return invalid("client", "%v", err)
	}
	return nil
}
