package transport

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A third link may arrive after the old one has released the peer, but before the link that displaced it has woken up.
func TestOnlyOneLinkReplacesADeadOne(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		p := &peer{t: &Transport{ctx: t.Context()}}
		dead := newLink(p, "dead", nil, nil)
		if err := p.hold(t.Context(), dead); err != nil {
			t.Fatal(err)
		}

		second := make(chan error)
		go func() { second <- p.hold(t.Context(), newLink(p, "second", nil, nil)) }()
		<-dead.closed

		p.release(dead)
		if err := p.hold(t.Context(), newLink(p, "third", nil, nil)); err != nil {
			t.Errorf("the third link was refused, although the peer had none: %v", err)
		}
		close(dead.ended)

		if err := <-second; status.Code(err) != codes.Unavailable {
			t.Errorf("the second link got error %v, want Unavailable", err)
		}
		if got := p.held().remote; got != "third" {
			t.Errorf("the %s link holds the peer, although the third is still open", got)
		}
	})
}
