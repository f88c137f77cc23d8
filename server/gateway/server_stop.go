package gateway

import (
	"context"
	"time"
)

const (
	// lastAnswerTime is how long before the end of a stop a proxy gives up its calls, so that their errors still reach the
	// callers. Such an error holds the identity with which a write can be retried.
	lastAnswerTime = 2 * time.Second
	// finishInterval is how often a stopping proxy checks whether its work is done.
	finishInterval = 10 * time.Millisecond
)

// Stop shuts the port down gracefully. Calls that wait for an outcome end with an error, except at a proxy, which first
// tries to finish them. When ctx ends, Stop closes the remaining connections and returns ctx's error.
func (s *Server) Stop(ctx context.Context) error {
	// This comes first, because both servers wait for their calls, and a stream would not end by itself.
	s.health.Shutdown()
	s.leave()
	if s.standIn == nil {
		s.endCalls()
	} else if deadline, ok := ctx.Deadline(); ok {
		giveUp := time.AfterFunc(time.Until(deadline)-lastAnswerTime, s.endCalls)
		defer giveUp.Stop()
	}

	err := s.stopServers(ctx)

	// No call waits for a request with a reply URL, although it has been accepted.
	s.finishOrders(ctx, s.poster.idle)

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

// finishOrders waits until a proxy has no requests in progress, and delivered reports that their results have been
// sent. It gives up when ctx ends or endCalls is called.
func (s *Server) finishOrders(ctx context.Context, delivered func() bool) {
	if s.standIn == nil {
		return
	}

	for s.standIn.Busy() || !delivered() {
		select {
		case <-time.After(finishInterval):
		case <-s.stopping:
			return
		case <-ctx.Done():
			return
		}
	}
}

// endCalls ends streams and waiting calls.
func (s *Server) endCalls() {
	s.stopOnce.Do(func() {
		s.health.Shutdown()
		s.leave()
		close(s.stopping)
	})
}
