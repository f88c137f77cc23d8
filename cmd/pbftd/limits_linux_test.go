package main

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/wire"
)

const (
	submit  = pbftv1.ClientService_Submit_FullMethodName
	session = pbftv1.ClientService_Session_FullMethodName
	proofs  = pbftv1.ProofService_ExchangeProofs_FullMethodName
	put     = pb.KV_Put_FullMethodName
	txn     = pb.KV_Txn_FullMethodName
)

// inLog marks the text with which a process logs that a limit was exceeded. No other text is looked for in the log,
// where it could match by chance, for example in a port number or in the error of an unrelated connection.
const inLog = "log: "

// An excess is one way to go beyond a limit.
type excess struct {
	row    string // row is the first cell of the limit's row in the manual.
	who    string // who names the caller's key. The key "eve" has no rights.
	want   string // want matches a response or, if it begins with inLog, the log of the process too.
	exceed func(*trial)
}

// excesses lists the excesses for each port. The ports whose names end in 1 are for timeouts, which run in the
// background.
func excesses() map[string][]excess {
	raw := func(s string, n int) *wire.Raw { return &wire.Raw{Data: []byte(strings.Repeat(s, n))} }
	zip, gzipped := grpc.UseCompressor(gzip.Name), "Content-Encoding: gzip\r\n"
	unfinished := framed(&pb.PutRequest{Value: make([]byte, mib)})[:250*kib]
	stalled := `{"key":"` + strings.Repeat("A", 2*mib-100)
	echoed := framed(&reflection.ServerReflectionRequest{Host: strings.Repeat("h", 15*kib),
		MessageRequest: &reflection.ServerReflectionRequest_ListServices{}})
	foreign := func(path string) []excess {
		return []excess{
			{"rebinding", "", " 403 ", sends(1, "GET "+path+" HTTP/1.1\r\nHost: site.example\r\n\r\n")},
			{"other sites", "", " 403 ", sends(1, get(path, "Sec-Fetch-Site: cross-site\r\n"))},
			{"replies", "", " 403 ", sends(1, get(path, "User-Agent: pbft\r\n"))},
		}
	}
	few := excess{"connections of `pbft ui` and `--pprof`", "", "bounded", holdsSockets(600, 256, get("/none", ""))}
	return map[string][]excess{
		"public0": {
			{"TLS handshakes from one address", "eve", "slowed down", shakesHands},
			{"size of a handshake", "eve", "^$", showsManyCertificates},
			{"connections before their first request", "eve", "bounded", holdsSockets(1500, 1024, "")},
			{"open connections", "eve", "hung up", sends(1030, get("/healthz", ""))},
			{"headers", "eve", " 431 ", sends(1, get("/healthz", "X: "+strings.Repeat("x", 21*kib)+"\r\n"))},
			{"headers", "eve", "FRAME_SIZE_ERROR|hung up", begins(1, 1, strings.Repeat("/a", 9*kib), nil)},
			{"JSON body", "eve", " 413 ", sends(1, post("/v1/submit", "", "", 4*mib+1))},
			{"gRPC message", "eve", "larger than max", calls(1, submit, raw("x", 4*mib+1))},
			{"gRPC message", "eve", "is 16384 bytes", calls(1, "/grpc.health.v1.Health/Check", raw("x", 17*kib))},
			{"gzip decompression", "eve", "send it uncompressed", calls(50, submit, raw("x", 3*mib), zip)},
			{"requests being handled", "eve", "without a known key", sends(10, post("/v1/submit", "", stalled, 1))},
			{"lists", "eve", `\b4096\b`, calls(1, session, raw("\x0a\x00", mib))},
			{"lists", "eve", "limit of 65536", calls(100, session, &pbftv1.SessionRequest{
				Groups: slices.Repeat([]*pbftv1.Group{{Requests: slices.Repeat([]*pbftv1.Request{{}}, 64)}}, 1025)})},
			{"gRPC calls", "eve", "REFUSED_STREAM", begins(1, 257, submit, nil)},
			{"gRPC calls", "eve", inLog + "open calls of strangers", begins(9, 250, submit, nil)},
			{"lines in the log", "eve", "logged rarely", losesConnections},
			{"unfinished gRPC messages", "eve", inLog + "messages of strangers", begins(7, 10, submit, unfinished)},
			{"gRPC responses that are not read", "eve", inLog + "strangers have not read",
				ignores(700, reflection.ServerReflection_ServerReflectionInfo_FullMethodName, echoed)},
			{"sessions", "eve", "at most 64 sessions", opensSessions(1, 65)},
			{"queued replies", "eve", "ResourceExhausted", readsSlowly(2000)},
			{"refusals that are held back until the replica has caught up", "eve", "256 callers without", asksWithoutRights},

			{"execution time for reads", "carol", "slowed down", readsCostly},
			{"execution time for requests", "alice", "slowed down", submitsCostly},
			{"invalid signature on a stream", "bob", "Unauthenticated.*signature", signsWronglyOnAStream},
			{"copies of a request", "bob", "^1 of 4$", copiesARequest},
			{"open connections", "alice", "hung up", sends(17, get("/healthz", ""))},
			{"JSON body", "bob", " 413 ", sends(1, post("/v1/submit", gzipped, packed(5*mib), 0))},
			{"gRPC message", "bob", "is 4194304 bytes", calls(1, submit, raw("x", 5*mib), zip)},
			{"requests being handled", "bob", "all clients share", sends(66, post("/v1/submit", "", stalled, 1))},
			{"gRPC calls", "alice", "limit of 1024 open calls", begins(5, 210, submit, nil)},
			{"gRPC calls", "bob", "limit of 8192 open calls", begins(33, 250, submit, nil)},
			{"gRPC calls", "bob", inLog + "open calls of clients", func(x *trial) {
				for _, x.who = range []string{"bob", "carol", "proxy"} {
					begins(22, 250, submit, nil)(x)
				}
			}},
			{"unfinished gRPC messages", "bob", inLog + "messages of clients", begins(6, 90, submit, unfinished)},
			{"gRPC responses that are not read", "bob", inLog + "clients have not read",
				ignores(400, pbftv1.ReadService_Read_FullMethodName, framed(&pbftv1.ReadRequest{Op: readLarge}))},
			{"sessions", "bob", "limit of 65536 open", opensSessions(1, 65537)},
			{"sessions", "carol", "limit of 131072 open", opensSessions(3, 44000)},
			{"streams of one session", "bob", "^64 of 65", sharesASession},
			{"queued replies", "bob", "ResourceExhausted", readsSlowly(5)},
			{"callers that wait for an outcome", "bob", "256 for one request", func(x *trial) {
				x.suspendQuorum()
				begins(2, 130, submit, framed(x.signed("waits", 0, "")))(x)
			}},
			{"sessions with vouchers", "bob", "is for session 0$", wantsVouchers},
			{"reads that wait for a quorum", "bob", `^ordered \[73\b`, readsWithoutAQuorum(20, 4, readLarge)},
			{"reads that wait for a quorum", "bob", `^ordered \[7169\b`, // An eighth is kept for others.
				readsWithoutAQuorum(33, 256, readOf("none"))},
			{"searches of the history for receipts", "bob", `^\d\d+ searches wait`, searchesForReceipts},
			{"calls that read or attest the history", "bob", "^1 of 2$", stallsHistory("bob", "bob")},
			{"calls that read or attest the history", "bob", "^1 of 5$",
				stallsHistory("alice", "bob", "carol", "dave", "proxy")},
			{"receipts", "bob", "slowed down", asksForReceipts},
			{"scrapes of `/metrics`", "bob", "^HTTP/1.0 429 ", stallsScrapes},
			{"large pages that followers have not read", "carol", "followers", stallsFollowers},
			{"backup and dump of a revoked key", "grace", "Unauthenticated.*revoked", backsUpWhileRevoked},
			{"webhooks of a revoked key", "heidi", "^4 of 10$", awaitsWebhooksWhileRevoked},
			{"backups", "bob", "2 backups", stallsBackups},
			{"queued webhooks", "bob", `outcome="dropped"} [1-9]`, ignoresWebhooks},
			{"reply URLs", "bob", "is not allowed", func(x *trial) {
				calls(1, submit, x.signed("unlisted", 0, "http://"+x.ports["etcd0"].addr+"/v3/lease/grant"))(x)
			}},
		},
		"public1": {
			{"connections before their first request", "eve", "hung up", sends(1, "")},
			{"headers", "eve", "hung up", sends(1, "GET /")},
			{"JSON body", "eve", " 408 ", sends(1, post("/v1/submit", "", "{", 1))},
			{"unfinished gRPC messages", "eve", "hung up", begins(1, 1, submit, unfinished)},
		},
		"peer0": {
			{"connections to the peer port", "eve", "bounded", holdsSockets(400, 80, "")},
			{"a connection without a link", "eve", "Unavailable", calls(1, proofs, raw("x", 600*kib))},
			{"a connection without a link", "eve", "grpc-message.*does not belong",
				begins(1, 1, pbftv1.PeerService_Connect_FullMethodName, nil)},
			{"streams of a connection", "eve", "REFUSED_STREAM", begins(1, 17, proofs, nil)},
			{"compressed messages", "eve", "compress", calls(1, proofs, raw("x", mib), zip)},
			{"lines in the log", "eve", "logged rarely", isTurnedAway},
			{"deliveries of proofs", "eve", "slowed down", keepsDeliveringProofs},
			{"deliveries of proofs", "eve", "nothing is left", deliversProofs},
			{"remembered checkpoint votes", "eve", "^8 votes were kept$", votesForManyCheckpoints},
			{"requests for a whole view change", "eve", "^the limit holds$", asksForAViewChangeRepeatedly},
		},
		"peer1":  {{"a connection without a link", "eve", "hung up", begins(1, 1, proofs, nil)}},
		"pprof0": append(foreign("/debug/pprof/cmdline"), few),
		"ui":     append(foreign("/api/overview")[:2], few),
		"serve": append(foreign("/v1/log"),
			excess{"lists", "", "too many numbers", calls(1, pbftv1.CompatService_Order_FullMethodName, raw("\x08\x00", mib))},
			excess{"lists", "", "at most 4096", sends(1, post("/request", "", `{"id":[`+strings.Repeat("0,", mib), 0))},
			excess{"requests that `pbft serve` has passed on", "", "OVERLOADED", abandonsRequests}),
		"etcd0": append(foreign("/health"), []excess{
			{"snapshots in progress", "", "too many requests",
				ignores(5, pb.Maintenance_Snapshot_FullMethodName, framed(new(pb.SnapshotRequest)))},
			{"an election's Observe stream", "", "observing ended: (EOF|.*Canceled)", observesSlowly},
			{"size of a request", "", "too large", calls(1, put, &pb.PutRequest{Key: make([]byte, 1600*kib)})},
			{"comparisons or requests in one list", "", "too many op", calls(20, txn, raw("\x0a\x00", 1e6))},
			{"comparisons or requests in one list", "", "too many op",
				sends(6, post("/v3/kv/txn", "", `{"compare":[`+strings.Repeat("{},", 1e6)+"{}]}", 0))},
			{"a whole transaction", "", "16 levels", calls(1, txn, nested(17, 1))},
			{"a whole transaction", "", "16 levels", calls(20, txn, nested(4, 60))},
			{"keys that a transaction deletes more than once", "", "split it", deletesRepeatedly},
			{"data", "", "split it", keepsValues},
			{"connections", "", "hung up", func(x *trial) {
				x.repeat(8200, func() {
					c := x.dial()
					must(c.Write([]byte(get("/livez", ""))))
					must(c.Read(make([]byte, kib)))
					x.send(c, "")
				})
			}},
			{"headers of a request", "", " 431 ", sends(1, get("/livez", "X: "+strings.Repeat("x", 21*kib)+"\r\n"))},
			{"calls and streams in progress", "", "too many requests", begins(3, 5462, put, nil)},
			{"calls and streams in progress", "", "too many requests", func(x *trial) {
				x.suspendQuorum() // The requests are mostly an unknown field, so the cluster has little to do afterwards.
				calls(150, put, &pbftv1.SubmitRequest{Client: "p", Signature: make([]byte, 2*mib-100)}, zip)(x)
			}},
			{"calls and streams in progress", "", "too many requests",
				begins(3, 5462, "/grpc.health.v1.Health/Watch", nil)},
			{"gRPC messages that have not arrived in full", "", inLog + "unfinished messages", begins(11, 100, put, unfinished)},
			{"a JSON message", "", "too large",
				sends(1, post("/v3/kv/put", "", "", 4*mib+1))},
			{"JSON requests in progress", "", "too many requests", sends(34, post("/v3/kv/range", "", stalled, 1))},
			{"JSON requests in progress", "", "too many requests", sends(34, post("/v3/watch", "", stalled, 1))},
			{"unanswered keep-alives", "", "stopped reading", sendsKeepAlives},
			{"watches", "", "more than 64 MiB", createsWatches},
			{"events that a caller has not read", "", "all events", ignoresEvents},
			{responses, "", "would exceed 2 GiB", joinsPages},
			{responses, "", inLog + "have not read", ignores(2500, pb.KV_Range_FullMethodName,
				framed(&pb.RangeRequest{Key: []byte("big0")}))},
		}...),
		"etcd1": {
			{"JSON requests in progress", "", "within 30s", sends(1, post("/v3/kv/put", "", "{", 1))},
			{"JSON requests in progress", "", "within 30s", sends(1, post("/v3/watch", "", stalled, 1))},
			{"gRPC messages that have not arrived in full", "", "hung up", begins(1, 1, put, unfinished)},
		},
	}
}

// responses is the limit that takes gigabytes to exceed, which is left to "make long".
const responses = "responses"

func (e excess) try(t *testing.T, l *lab, p port) {
	most := cmp.Or(map[string]int{"eve": 320, crowd: 1024}[e.who], 640) // The manual promises these peaks, in MiB.
	if e.row == responses {
		if most = 3072; !longtest.Enabled() {
			t.Skip("this needs 3 GiB of memory; run: make long")
		}
	}
	defer func() { // A panic would stop the processes, and the trials in the background would then hide its cause.
		if err := recover(); err != nil {
			t.Errorf("%v\n%s", err, debug.Stack())
		}
	}()
	want, logged := strings.CutPrefix(e.want, inLog)
	x := &trial{T: t, lab: l, port: p, who: e.who, want: regexp.MustCompile(want), logged: logged}
	if x.done() {
		t.Fatalf("the log matches %q before the limit is exceeded", e.want)
	}
	e.exceed(x)
	const patience = 110 * time.Second // After two minutes, idle connections are closed anyway.
	for end := time.Now().Add(patience); !x.done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("nothing matches %q; the last response was %.500q", e.want, x.last.Load())
		}
	}
	t.Logf("the peak memory is %d MiB", max(p.peakMiB(), x.peakMiB()))
	if max(p.peakMiB(), x.peakMiB()) > most {
		t.Errorf("that is more than %d MiB", most)
	}
}

func TestRealProcessesKeepTheirLimits(t *testing.T) {
	longtest.Slow(t)
	l, all := newLab(t), excesses()
	l.addKey(t, "grace", 4)
	l.addKey(t, "heidi", 4)
	storeLargeValues(&trial{T: t, lab: l, port: l.ports["etcd0"]})
	var timeouts sync.WaitGroup
	for _, name := range []string{"public1", "peer1", "etcd1", "peer0", "pprof0", "ui", "public0", "etcd0", "serve"} {
		for _, e := range all[name] {
			run := func() { t.Run(name+" "+e.row, func(t *testing.T) { e.try(t, l, l.ports[name]) }) }
			if strings.HasSuffix(name, "1") {
				timeouts.Go(run)
			} else {
				run()
			}
		}
	}
	timeouts.Wait()
	output(t, l.command("pbft revoke bob")) // The cluster still works.
}

func TestEveryLimitInTheManualIsExceeded(t *testing.T) {
	var all []excess
	for _, list := range excesses() {
		all = append(all, list...)
	}
	table, tables := regexp.MustCompile(`\| beyond the limit \|\n(\|.*\n)+`), 0
	for _, page := range append(must(filepath.Glob("../../docs/*.md")), must(filepath.Glob("../../docs/*/*.md"))...) {
		for _, text := range table.FindAllString(string(must(os.ReadFile(page))), -1) {
			tables++
			for _, row := range regexp.MustCompile(`\n\| ([^-].*?) \|`).FindAllStringSubmatch(text, -1) {
				if !slices.ContainsFunc(all, func(e excess) bool { return e.row == row[1] }) {
					t.Errorf("%s limits %q, but no test exceeds that limit", page, row[1])
				}
			}
		}
	}
	if tables < 4 {
		t.Errorf("found %d tables of limits, want those of the public, peer and other ports and of the etcd proxy", tables)
	}
}
