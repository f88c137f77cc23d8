package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	health "google.golang.org/grpc/health/grpc_health_v1"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/longtest"
)

// This file exceeds the limits that lie behind other limits, and so take other settings or dozens of names to reach.

func TestRealProcessesKeepTheirOuterLimits(t *testing.T) {
	longtest.Slow(t)
	l := newLab(t, "max_batch_bytes: 16 MiB", "status_budget: 16 MiB", "client_pending_bytes: 16 MiB")
	l.serve(t, "large", "pbft", "serve --max-txn-ops 65535 --max-request-bytes 16000000 --etcd ")
	must(0, os.Symlink("/bin/sh", filepath.Join(l.dir, "sh")))
	must(0, os.WriteFile(filepath.Join(l.dir, "small.sh"), []byte(`ulimit -n 512 && exec ./pbft "$@"`), 0o600))
	l.serve(t, "small", "sh small.sh", "serve --listen ")
	for _, e := range []struct {
		port string
		excess
	}{
		{"public1", excess{"replies for all strangers", "eve", "below the limit", queuesRefusals}},
		{"public1", excess{"reads of all clients", crowd, "^8192 reads wait", fillsTheReads}},
		{"small", excess{"half of the files", "", "bounded", holdsSockets(450, 256, get("/healthz", ""))}},
		{"large", excess{"entries of a transaction", "", "65535 comparisons and requests", comparesTooOften}},
		{"large", excess{"records of a revision", "", "at most 65535 records", writesTooManyRecords}},
		{"large", excess{"size of a pair", "", "records of 15 MiB", putsTooLargeAPair}},
	} {
		t.Run(e.row, func(t *testing.T) { e.try(t, l, l.ports[e.port]) })
	}
	output(t, l.command("pbft revoke bob")) // The cluster still works.
}

// queuesRefusals leaves refusals unread on many streams, until one ends with less than its own limit queued. A stream
// queues nothing until gRPC has buffered 64 KiB at each end, and the default limit on those buffers would come first.
func queuesRefusals(x *trial) {
	const connections, streams, rounds, each, limit = 3, 200, 24, 100, 64 * kib // A round is about 8 KiB per stream.
	in := &pbftv1.SessionRequest{Opens: slices.Repeat([]*pbftv1.Open{{Client: x.who}}, each)}
	queued := regexp.MustCompile(`more than (\d+) bytes of replies`)
	x.repeat(5, func() {
		var checks []health.HealthClient
		var all []pbftv1.ClientService_SessionClient
		for range connections {
			c := x.client()
			defer c.Close()
			checks = append(checks, health.NewHealthClient(c))
			for range streams {
				all = append(all, must(pbftv1.NewClientServiceClient(c).Session(x.Context())))
			}
		}
		for range rounds {
			for _, s := range all {
				_ = s.Send(in) // Recv reports the error.
			}
			for _, c := range checks { // These wait behind the round, so the queues grow evenly at any speed.
				must(c.Check(x.Context(), new(health.HealthCheckRequest)))
			}
		}
		for _, s := range all {
			var err error
			for left := rounds * each; left > 0 && err == nil && !x.seen.Load(); {
				var m *pbftv1.SessionResponse
				m, err = s.Recv()
				left -= len(m.GetRefusals())
			}
			x.saw(err)
			if n := queued.FindStringSubmatch(fmt.Sprint(err)); n != nil && must(strconv.Atoi(n[1])) < limit {
				x.saw("below the limit")
			}
		}
	})
}

// fillsTheReads lets one name take all the reads that it can, and the others fill the last eighth.
func fillsTheReads(x *trial) {
	const names, each = 85, 64
	var all []pbftv1.ClientService_SessionClient
	for i := range names {
		x.addKey(x.T, fmt.Sprint("crowd", i), 1)
	}
	x.who = "bob"
	x.execute(x.signed("last", 0, "")) // The replica now knows the names.
	asCrowd(names, func(x *trial) { all = append(all, x.session(x.who, 1, 1, tickets()...)) })(x)
	x.suspendQuorum() // This comes last, because the links to suspended replicas soon time out.

	// The last read has no session, so it is refused at once, after any others for which there is no room.
	reads := slices.Repeat([]*pbftv1.ReadQuery{{Id: 1, Op: readOf("none"), Vouched: true}}, each)
	in := &pbftv1.SessionRequest{Reads: append(reads, &pbftv1.ReadQuery{Handle: 1})}
	began, waiting := time.Now(), 0
	for _, s := range append(slices.Repeat(all[:1], 8192/each), all[1:]...) {
		must(0, s.Send(in))
		waiting += len(in.Reads)
		for last := false; !last; {
			for _, a := range must(s.Recv()).GetReads() {
				waiting--
				last = last || a.GetHandle() == 1
			}
		}
	}
	if time.Since(began) >= 5*time.Second {
		x.Skip("this machine cannot reach the limit before the first reads time out")
	}
	x.saw(fmt.Sprint(waiting, " reads wait"))
}

func comparesTooOften(x *trial) {
	in := &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{Key: []byte("none")}}, 65535)}
	must(pb.NewKVClient(x.client()).Txn(x.Context(), in))
	in.Success = []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("more")})}
	calls(1, txn, in)(x)
}

// writesTooManyRecords sends as many requests as a transaction may have, one of which takes two records.
func writesTooManyRecords(x *trial) {
	puts := func(prefix string, n int) *pb.TxnRequest {
		in := new(pb.TxnRequest)
		for i := range n {
			in.Success = append(in.Success, putOp(&pb.PutRequest{Key: fmt.Append(nil, prefix, i)}))
		}
		return in
	}
	must(pb.NewKVClient(x.client()).Txn(x.Context(), puts("a", 1025))) // One record deletes up to 1,024 keys.
	in := puts("b", 65534)
	in.Success = append(in.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("b")},
	}})
	calls(1, txn, in)(x)
}

func putsTooLargeAPair(x *trial) {
	key, value := []byte("pair"), make([]byte, 15*mib)
	must(pb.NewKVClient(x.client()).Put(x.Context(), &pb.PutRequest{Key: key, Value: value[kib:]}))
	calls(1, put, &pb.PutRequest{Key: key, Value: value})(x)
}
