package pbftclient

import (
	"errors"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAFirstRequestWaitsOnlyBrieflyForThePrimarysGreeting(t *testing.T) {
	cases := []struct {
		name string
		then func(primary *conn)
		want int
	}{
		{name: "it arrives", want: 0, then: func(k *conn) { k.up = true }},
		{name: "the stream fails", want: 1, then: func(k *conn) { k.down(errors.New("refused")) }},
		{name: "nothing happens", want: 1, then: func(*conn) { time.Sleep(confirmGrace) }},
	}

	for _, test := range cases {
		testport.Bubble(t, func(t *testing.T) {
			x := newStepCluster(t, 1)
			primary := x.c.conns[0]
			primary.grpc = new(membership.Link)
			primary.up = false

			x.place(1)
			r := x.s.out.at(1)
			if _, more := x.c.conns[1].gather(); r.sent || more {
				t.Fatalf("a backup has got the request (%t), or its sender does not rest (%t)", r.sent, more)
			}

			test.then(primary)
			x.send(1)
			x.send(0)
			if !r.sent || r.to != test.want {
				t.Errorf("%s: the request was sent (%t) to replica %d, want %d", test.name, r.sent, r.to, test.want)
			}
		})
	}
}
