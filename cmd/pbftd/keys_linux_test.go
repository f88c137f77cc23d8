package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
)

// This file goes beyond what a key allows, with revoked keys and with invalid or copied signatures.

// revoke revokes the trial's key between two pages of a dump, and waits until the replica refuses the next page.
func (x *trial) revoke() {
	c, in := pbftv1.NewAdminServiceClient(x.client()), &pbftv1.DumpRequest{LimitBytes: 1}
	in.From = must(c.Dump(x.Context(), in)).GetNext()
	output(x.T, x.command("pbft revoke "+x.who))
	testport.Until(x, "the next page of a dump is refused", func() bool {
		_, err := c.Dump(x.Context(), in)
		return status.Code(err) == codes.Unauthenticated
	})
}

func backsUpWhileRevoked(x *trial) {
	c := pbftv1.NewBackupServiceClient(x.client())
	in, began := x.prepareBackup(c), time.Now()
	s := must(c.ReadBackup(x.Context(), in))
	must(s.Recv())
	x.revoke()
	parts := 0
	_, err := s.Recv()
	for ; err == nil; _, err = s.Recv() {
		parts++
	}
	if parts > 2 { // gRPC had buffered one part, and the replica was sending another.
		x.Fatalf("%d parts arrived after the revocation, want at most 2", parts)
	}
	if status.Code(err) == codes.Unavailable && time.Since(began) >= 20*time.Second {
		x.Skip("this machine cannot revoke a key before an unread backup times out")
	}
	x.saw(err)
}

// awaitsWebhooksWhileRevoked answers no webhook until its key is revoked, so that most of them are still queued then.
func awaitsWebhooksWhileRevoked(x *trial) {
	const requests, atOnce = 10, 4
	listener := must(net.Listen("tcp", "127.0.0.2:0"))
	held, release := context.WithCancel(x.Context())
	defer release()
	var posts atomic.Int32
	server := http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var from struct{ Index int }
		if json.NewDecoder(r.Body).Decode(&from) == nil && from.Index == 0 {
			posts.Add(1)
		}
		<-held.Done()
	})}
	go func() { _ = server.Serve(listener) }()
	defer func() { _ = server.Close() }()
	for n := range uint64(requests) {
		x.execute(x.signed("hooks", n, "http://"+listener.Addr().String()))
	}
	testport.Until(x, "the first webhooks have arrived", func() bool { return posts.Load() >= atOnce })
	x.revoke()
	release()
	testport.Until(x, "no webhook is left", func() bool { return !strings.Contains(x.stacks(), "(*poster).") })
	x.saw(fmt.Sprint(posts.Load(), " of ", requests))
}

func signsWronglyOnAStream(x *trial) {
	in := x.signed("wrong", 0, "")
	s := x.session(in.Client, request.SessionOfData(x.cluster, nil), 1)
	other := &pbftv1.Group{Requests: []*pbftv1.Request{{Number: 1}}, Signature: in.Signature}
	must(0, s.Send(&pbftv1.SessionRequest{Groups: []*pbftv1.Group{other}}))
	x.settle(s)
}

// copiesARequest has a stranger pass on one signed request to each replica, and counts the batches that executed it.
func copiesARequest(x *trial) {
	in, batches := x.signed("copied", 0, ""), map[uint64]bool{}
	for i := range 4 {
		c := pbftv1.NewClientServiceClient(x.as("eve", fmt.Sprint("public", i)).client())
		testport.Until(x, "the copy is answered", func() bool {
			out, err := c.Submit(x.Context(), in)
			if out.GetN() == 0 {
				x.Log("trying again after: ", out, err)
				return false
			}
			batches[out.GetN()] = true
			return true
		})
	}
	x.saw(fmt.Sprint(len(batches), " of 4"))
}
