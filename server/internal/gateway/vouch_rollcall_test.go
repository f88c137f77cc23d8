package gateway

import (
	"reflect"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestARollCallWakesItsClientOnceAQuorumHasAnswered(t *testing.T) {
	s, sent := withPeers(t)
	x := &stream{s: s, out: newOutbox(&s.replies)}
	x.callRoll(&wire.RollCall{Nonce: 7, Tickets: tickets})
	if len(*sent) != len(tickets) {
		t.Fatalf("%d peers were asked, want %d", len(*sent), len(tickets))
	}

	// Replica 0 repeats itself, 9 was never asked, and 1 is too late.
	for i, from := range []int{0, 0, 9, 3, 1} {
		s.Receive(from, &message.Voucher{ID: x.rollCall, Epoch: 1, View: 2, MAC: [16]byte{byte(from)}})
		if woken := len(x.out.wake) > 0; woken != (i >= 3) {
			t.Fatalf("after answer %d, woken is %t", i, woken)
		}
	}

	messages, _ := x.out.take()
	var got wire.SessionResponse
	if err := got.Parse(messages[0][0]); err != nil {
		t.Fatal(err)
	}
	want := []wire.Voucher{
		{Replica: 0, Read: 7, Epoch: 1, View: 2},
		{Replica: 3, Read: 7, Epoch: 1, View: 2, MAC: [16]byte{3}},
	}
	if !reflect.DeepEqual(got.Vouchers, want) {
		t.Errorf("the client gets %v, want %v", got.Vouchers, want)
	}
}

func TestAPeerThatHasNotEnteredTheViewIsAskedAgainEverLessOften(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s, _ := withPeers(t)
		x := &stream{s: s, out: newOutbox(&s.replies)}
		asked := make(chan int, 100)
		s.o.Send = func(to int, _ message.Message) bool {
			asked <- to
			return true
		}

		x.callRoll(&wire.RollCall{Tickets: tickets[:2]})
		s.rollCalls.byID[x.rollCall].view = 1
		questions := 0
		for began := time.Now(); time.Since(began) < time.Minute; questions++ {
			s.Receive(<-asked, &message.Voucher{ID: x.rollCall})
		}
		if questions > 40 || len(x.out.wake) > 0 {
			t.Errorf("%d questions in a minute, and %d wake-ups; want few, and none", questions, len(x.out.wake))
		}

		for range 2 {
			s.Receive(<-asked, &message.Voucher{ID: x.rollCall, View: 1})
		}
		if len(x.out.wake) == 0 {
			t.Error("the client is not woken once the peers have caught up")
		}
	})
}

func TestAStreamGetsOneRollCallAndAStrangerNone(t *testing.T) {
	s, sent := withPeers(t)
	for _, stranger := range []bool{true, false} {
		x := &stream{s: s, out: newOutbox(&s.replies), stranger: stranger}
		for nonce := range uint64(100) {
			x.callRoll(&wire.RollCall{Nonce: nonce, Tickets: append(tickets[:3:3], tickets...)})
		}
		s.rollCalls.end(x.rollCall)
	}

	if len(*sent) != len(tickets) || len(s.rollCalls.byID) != 0 {
		t.Errorf("%d questions were sent and %d roll calls are left, want one for each peer and none",
			len(*sent), len(s.rollCalls.byID))
	}
}
