package gateway

import (
	"context"
)

// Stop shuts the port down gracefully. Calls that wait for an outcome end with an error, except at a proxy, which first
// tries to finish them. When ctx ends, Stop closes the remaining connections and returns ctx's error.
func (s *Server) Stop(ctx context.Context) error {
	// This comes first, because both servers wait for their calls, and a stream would not end by itself.
	s.health.Shutdown()
	s.leave()
	cancel := s.role.limitCalls(ctx)
	defer cancel()

	err := s.stopServers(ctx)

	// No call waits for a request with a reply URL, although it has been accepted.
	s.role.finishOrders(ctx, s.poster.idle)

	s.endCalls()
	s.streams.Wait()
	s.poster.stop()
	return err
}

// stopServers refuses further calls, and waits for those in progress until ctx ends.
func (s *Server) stopServers(ctx context.Context) error {
	// GracefulStop has no deadline, so it runs in the background, where grpc.Stop can cut it short.
	graceful := make(chan struct{})
	go func() {
		s.grpc.GracefulStop()
		close(graceful)
	}()

	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close()
	}

	select {
	case <-graceful:
	case <-ctx.Done():
		err = ctx.Err()
		s.grpc.Stop()
		<-graceful
	}
	return err
}

// endCalls ends streams and waiting calls.
func (s *Server) endCalls() {
	s.stopOnce.Do(func() {
		s.health.Shutdown()
		s.leave()
		close(s.stopping)
	})
}
