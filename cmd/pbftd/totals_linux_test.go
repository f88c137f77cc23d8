package main

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

// This file exceeds the remaining numbers in the manual's rows, most of which are totals that take many callers.

// crowd is the first of crowdSize keys whose names end in different digits.
const crowd, crowdSize = "crowd0", 8

func TestRealProcessesKeepTheirTotalLimits(t *testing.T) {
	longtest.Slow(t)
	l := newLab(t)
	for i := range crowdSize {
		l.addKey(t, fmt.Sprint("crowd", i), 600)
	}
	l.addKey(t, "frank", 6)
	storeLargeValues(&trial{T: t, lab: l, port: l.ports["etcd0"]})
	hello := &wire.Raw{Data: make([]byte, 96*kib+1)}
	for _, e := range []struct {
		port string
		excess
	}{
		{"public0", excess{"time for the history", crowd, "slowed down", attestsHistory}},
		{"public0", excess{"waiting handshakes", "eve", "internal error|EOF|reset", queuesHandshakes}},
		{"public0", excess{"invalid signatures", "bob", "slowed down", signsWrongly}},
		{"public0", excess{"calls for each id", "frank", "limit of 1536 open", begins(7, 220, submit, nil)}},
		{"peer0", excess{"hello", "replica-1", inLog + "at most 98304",
			calls(1, pbftv1.PeerService_Connect_FullMethodName, hello)}},
		{"etcd0", excess{"gRPC headers", "", "FRAME_SIZE_ERROR|hung up", begins(1, 1, strings.Repeat("/a", 9*kib), nil)}},
		{"public0", excess{"queues of webhooks", "bob", "dropped some", queuesWebhooks(600, 5, 0)}},
		{"public0", excess{"bytes of webhooks", "carol", "dropped some", queuesWebhooks(1, 60, largeValue)}},
		{"public0", excess{"replies for a client", "bob", "below the limit", queuesReplies}},
		{"public0", excess{"stream of a revoked key", "dave", "Unauthenticated|PermissionDenied", outlivesItsKey}},
		{"public1", excess{"connections of a client", crowd, "hung up", connects(1, 2049)}},
		{"public2", excess{"connections of all clients", crowd, "hung up", connects(crowdSize, 1025)}},
		{"public3", excess{"sessions of all clients", crowd, "limit of 1048576",
			asCrowd(crowdSize, opensSessions(2, 65536))}},
	} {
		t.Run(e.row, func(t *testing.T) { e.try(t, l, l.ports[e.port]) })
	}
	output(t, l.command("pbft revoke bob")) // The cluster still works.
}

func asCrowd(names int, f func(*trial)) func(*trial) {
	return func(x *trial) {
		for i := range names {
			x.who = fmt.Sprint("crowd", i)
			f(x)
		}
	}
}

func connects(names, each int) func(*trial) {
	began := sync.OnceValue(time.Now)
	return asCrowd(names, func(x *trial) {
		x.repeat(each, func() {
			if time.Since(began()) > 110*time.Second {
				x.Skip("this machine cannot reach the limit before idle connections are closed")
			}
			c := x.dial()
			must(c.Write([]byte(get("/healthz", ""))))
			must(c.Read(make([]byte, kib)))
			x.send(c, "")
		})
	})
}

func outlivesItsKey(x *trial) {
	s := x.session(x.who, 1, 1)
	x.settle(s)
	output(x.T, x.command("pbft revoke "+x.who))
	go func() {
		var err error
		for err == nil {
			_, err = s.Recv()
		}
		x.saw(err)
	}()
}

// queuesHandshakes begins more handshakes than one address can complete in 5 s.
func queuesHandshakes(x *trial) {
	for range 600 {
		c := x.secure(x.tcpFrom(251), x.keys[x.who])
		go func() { x.saw(c.Handshake()) }()
	}
}

func signsWrongly(x *trial) {
	c, in := pbftv1.NewClientServiceClient(x.client()), x.signed("wrong", 0, "")
	in.Number++
	x.takes(950*time.Millisecond, 1, func() {
		var all sync.WaitGroup
		for range 320 {
			all.Go(func() { _, _ = c.Submit(x.Context(), in) })
		}
		all.Wait()
	})
}

// queuesWebhooks submits up to the given number of rounds, each of which has a request for every silent listener.
func queuesWebhooks(listeners, rounds, size int) func(*trial) {
	return func(x *trial) {
		dropped := func() string {
			return regexp.MustCompile(`outcome="dropped"} \d+`).FindString(x.fetch(x.dial(), "/metrics"))
		}
		before, s, op, urls := dropped(), x.session(x.who, 1, 1), make([]byte, size), make([]string, listeners)
		for i := range urls {
			silent := must(net.Listen("tcp", "127.0.0.2:0"))
			x.Cleanup(func() { silent.Close() })
			urls[i] = "http://" + silent.Addr().String()
		}
		for round := 0; round < rounds && dropped() == before; round++ {
			var in pbftv1.SessionRequest
			for i, url := range urls {
				n := uint64(round*listeners + i)
				g := request.Group{Client: x.who, Session: 1, Requests: []request.Request{
					{Number: n, Kind: request.KindOperation, ClientTime: request.NoClientTime, Op: op, ReplyURL: []byte(url)},
				}}
				signature := request.SignGroup(x.signer(), x.cluster, g.AppendSigned(nil))
				in.Groups = append(in.Groups, &pbftv1.Group{
					Alone: true, Signature: signature[:], Requests: []*pbftv1.Request{{Number: n, Op: op, ReplyUrl: url}},
				})
			}
			must(0, s.Send(&in))
			testport.Until(x, "a request is executed", func() bool { return x.settle(s) > 0 })
		}
		testport.Until(x, "a webhook is dropped", func() bool { return dropped() != before })
		x.saw("dropped some")
	}
}

// queuesReplies sends rounds of reads on many streams at once, until one ends with less than its own limit queued.
func queuesReplies(x *trial) {
	const streams, limit, rounds = 8, 32 * mib, 30
	in := &pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Id: 1, Op: readLarge}}}
	queued, pause := regexp.MustCompile(`more than (\d+) bytes of replies`), 50*time.Millisecond
	x.repeat(5, func() {
		all := make([]pbftv1.ClientService_SessionClient, streams)
		for i := range all {
			all[i] = x.session(x.who, uint64(1+i), 1)
		}
		for range rounds {
			for _, s := range all {
				_ = s.Send(in) // Recv reports the error.
			}
			time.Sleep(pause)
		}
		pause *= 2
		for _, s := range all {
			for left := rounds; left > 0 && !x.seen.Load(); {
				m, err := s.Recv()
				left -= len(m.GetReads())
				if n := queued.FindStringSubmatch(fmt.Sprint(err)); n != nil && must(strconv.Atoi(n[1])) < limit {
					x.saw("below the limit")
				} else if x.saw(err); err != nil {
					break
				}
			}
		}
	})
}
