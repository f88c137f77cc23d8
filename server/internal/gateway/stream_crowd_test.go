package gateway

import (
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestOnlyStreamsThatMayWriteAreACrowdForAWriter(t *testing.T) {
	p := startGuarded(t)
	p.grant("alice", "alice", request.RightSubmit)
	p.grant("reader", "reader", request.RightRead)
	for _, person := range []string{"", "eve", "reader"} {
		for range manyClients {
			p.sessionAs(t, person)
		}
	}
	if !p.sessionAs(t, "reader").in.Info.ManyClients {
		t.Error("a reader is not told of the crowd, so it would keep a stream to every replica")
	}

	var writers []*caller
	for i := range manyClients {
		writers = append(writers, p.sessionAs(t, "alice"))
		if got := writers[i].in.Info.ManyClients; got != (i == manyClients-1) {
			t.Fatalf("writer %d is told that there are many clients: %t", i+1, got)
		}
	}

	// The streams that are already open learn when the crowd forms, and when it disperses.
	first := writers[0]
	for !first.in.Info.ManyClients {
		first.receive()
	}
	if err := writers[1].SendMsg(&wire.Segments{Parts: [][]byte{{0xff}}}); err != nil { // This ends the stream.
		t.Fatal(err)
	}
	for first.in.Info.ManyClients {
		first.receive()
	}
}

func TestACrowdThatReconnectsBetweenTwoAnnouncementsIsToldSo(t *testing.T) {
	s := sessions{streams: map[*outbox]struct{}{}}
	connect := func() (all []*outbox) {
		for range manyClients {
			o := newOutbox(new(atomic.Int64))
			s.join(o, func() wire.ServerInfo { return wire.ServerInfo{} })
			all = append(all, o)
		}
		return all
	}

	before := connect()
	s.announce(wire.ServerInfo{})
	for _, o := range before {
		s.quit(o)
	}

	after := connect()
	s.announce(wire.ServerInfo{})
	for i, o := range after {
		if !o.info.ManyClients {
			t.Errorf("stream %d is not told of the crowd, so its client would keep a stream to every replica", i)
		}
	}
}
