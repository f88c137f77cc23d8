package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
)

// This file reaches and then exceeds the caps on spaces, and their rations of leases and history.

// changeSpaces returns the results of some changes, or their refusal. It signs them itself, because pbft would refuse
// an invalid one before a replica saw it.
func (x *trial) changeSpaces(spaces ...request.Space) (results []string) {
	key, _, err := pbftclient.ReadKey(filepath.Join(x.dir, "admin.pem"))
	x.keys["admin"] = must(identity.ClientCertificate(must(key, err), "admin"))
	admin := x.as("admin", "public0")
	g := request.Group{Client: admin.newID(), Session: 1}
	for i, s := range spaces {
		g.Requests = append(g.Requests, request.Request{
			Number: uint64(i), Kind: request.KindConfig, ClientTime: request.NoClientTime, Op: s.AppendOp(nil),
		})
	}
	signature := request.SignGroup(admin.signer(), x.cluster, g.AppendSigned(nil))
	g.Signature = signature[:]
	in := &pbftv1.SessionRequest{Opens: []*pbftv1.Open{{Client: g.Client, Session: 1}}, Groups: onStream(0, g)}
	for _, r := range in.Groups[0].Requests {
		r.Kind = pbftv1.RequestKind_REQUEST_KIND_CONFIG
	}
	c := admin.client()
	defer c.Close()
	defer time.AfterFunc(testport.Patience, func() { c.Close() }).Stop()
	s := must(pbftv1.NewClientServiceClient(c).Session(x.Context()))
	must(0, s.Send(in))
	for len(results) < len(spaces) {
		m := must(s.Recv())
		if refusals := m.GetRefusals(); len(refusals) > 0 {
			return []string{refusals[0].GetMessage()}
		}
		for _, block := range m.GetBlocks() {
			for _, r := range block.GetResults() {
				results = append(results, string(r.GetResult()))
			}
		}
	}
	return results
}

// setSpaces expects the spaces to be accepted.
func (x *trial) setSpaces(spaces ...request.Space) (remove func()) {
	expect := func(want string, changes []request.Space) {
		if got := slices.Compact(x.changeSpaces(changes...)); !slices.Equal(got, []string{want}) {
			x.Fatalf("got %q, want %q", got, want)
		}
	}
	expect("space set", spaces)
	var removals []request.Space
	for _, s := range spaces {
		removals = append(removals, request.Space{Prefix: s.Prefix})
	}
	return func() { expect("space removed", removals) }
}

// space returns a space whose first writer is bob.
func space(prefix string, writers, quota int) request.Space {
	s := request.Space{Prefix: prefix, Writers: []string{"bob"}, Quota: quota}
	for i := 1; i < writers; i++ {
		s.Writers = append(s.Writers, fmt.Sprint("writer", i))
	}
	return s
}

func setsTooManySpaces(x *trial) {
	var all []request.Space
	for i := range 256 {
		all = append(all, space(fmt.Sprintf("%03d/", i), 1, kib))
	}
	defer x.setSpaces(all...)()
	isRefused("pbft space set more/ --write bob --quota 1KiB")(x)
}

func listsTooManyWriters(x *trial) {
	defer x.setSpaces(space("a/", 64, kib))()
	x.concludes(x.changeSpaces(space("a/", 65, kib)))
}

func setsTooLongAPrefix(x *trial) {
	defer x.setSpaces(space(strings.Repeat("a", 128), 1, kib))()
	x.concludes(x.changeSpaces(space(strings.Repeat("b", 129), 1, kib)))
}

// grantsLeases asks for one lease more than fits into the ration, and then revokes the others.
func grantsLeases(s request.Space, ration int) func(*trial) {
	return func(x *trial) {
		defer x.setSpaces(s)()
		var grants, revocations []op.Op
		for i := range int64(ration / (33 + len(x.who))) {
			grants = append(grants, op.Op{Kind: op.KindGrant, Lease: i + 1, TTL: 3600})
			revocations = append(revocations, op.Op{Kind: op.KindRevoke, Lease: i + 1})
		}
		x.succeeds(grants...)
		defer x.succeeds(revocations...)
		x.concludes(errorsOf(x.results(op.Op{Kind: op.KindGrant, Lease: -1, TTL: 3600})...))
	}
}

// overwritesTooFast uses up a share of the history within one batch, so that none of it can age. The quotas take half
// of the 9 MiB that they may, so the share is twice the quota. A deletion and a put in another space must still work.
func overwritesTooFast(x *trial) {
	defer x.setSpaces(space("fast/", 1, 64*kib), space("slow/", 1, 9*mib/2-64*kib))()
	overwrite := putOf("fast/key", 10*kib)
	ops := append(slices.Repeat([]op.Op{extended(overwrite)}, 13),
		extended(op.Request{Kind: op.Delete, Span: overwrite.Span}), extended(putOf("slow/key", 10*kib)))
	x.concludes(errorsOf(x.results(ops...)...))
}
