package replica_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// TestMain lets more tests run at once than there are cores, because those that use real
// sockets and disks mostly wait. The flag -parallel still takes precedence.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	longtest.CheapenDisks()
	debug.SetGCPercent(400) // the clusters allocate a lot but retain little
	m.Run()
}

// skipIfShort leaves a slow test out of CI's race step, where faster tests exercise the same goroutines. "make long"
// still runs it under the race detector.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow under the race detector")
	}
}

// web is an HTTP client that reaches both real ports and those of simulated tests.
var web = &http.Client{Transport: testport.Transport()}

// patientPosts configures replicas so that they do not give up on posting a reply.
const patientPosts = "misc: {network_timeout: 3600}\n"

// listener is a client with a reply URL. It receives the POSTs of all replicas, and records which replicas replied to
// each request.
type listener struct {
	url     string
	mu      sync.Mutex
	replies map[string]map[int]int // counts by request, then by replica index
	bell    chan struct{}
}

func newListener(t *testing.T) *listener {
	l := &listener{replies: map[string]map[int]int{}, bell: make(chan struct{}, 1)}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.url = "http://" + ln.Addr().String() + "/reply"
	s := &http.Server{Handler: http.HandlerFunc(l.serve)} //nolint:gosec // a test's server needs no timeouts
	go s.Serve(ln)                                        //nolint:errcheck // ends with the test
	t.Cleanup(func() { _ = s.Close() })
	return l
}

func (l *listener) serve(_ http.ResponseWriter, r *http.Request) {
	var m struct {
		Index    int    `json:"index"`
		Type     string `json:"type"`
		Proposal struct {
			ID        [2]uint64 `json:"id"`
			ClientURL string    `json:"client_url"`
			Timestamp float64   `json:"timestamp"`
			Data      string    `json:"data"`
		} `json:"proposal"`
	}
	b, _ := io.ReadAll(r.Body)
	if json.Unmarshal(b, &m) != nil || m.Type != "reply" || m.Proposal.ClientURL != l.url {
		return
	}
	key := fmt.Sprint(m.Proposal.ID, m.Proposal.Timestamp, m.Proposal.Data)
	l.mu.Lock()
	if l.replies[key] == nil {
		l.replies[key] = map[int]int{}
	}
	l.replies[key][m.Index]++
	l.mu.Unlock()
	select {
	case l.bell <- struct{}{}:
	default:
	}
}

// wait waits until want replicas have replied to a request.
func (l *listener) wait(t *testing.T, id [2]uint64, timestamp float64, data string, want int) {
	t.Helper()
	key := fmt.Sprint(id, timestamp, data)
	for {
		l.mu.Lock()
		got := len(l.replies[key])
		l.mu.Unlock()
		if got >= want {
			return
		}
		select {
		case <-l.bell:
		case <-t.Context().Done():
			t.Fatalf("%d replicas replied to %s, want %d", got, key, want)
		}
	}
}

func post(t *testing.T, url, body string) (int, map[string]any) {
	t.Helper()
	//nolint:noctx // The server bounds the wait.
	resp, err := web.Post(url, "application/x-www-form-urlencoded", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var m map[string]any
	if err := json.NewDecoder(resp.Body).Decode(&m); err != nil {
		t.Fatalf("status %d, and the body is not JSON: %v", resp.StatusCode, err)
	}
	return resp.StatusCode, m
}

func oldRequest(l *listener, id [2]uint64, timestamp float64, data string) string {
	b, _ := json.Marshal(map[string]any{"id": id, "client_url": l.url, "timestamp": timestamp, "data": data})
	return string(b)
}

func TestTheOriginalClientGetsRepliesWhicheverReplicaItAsks(t *testing.T) {
	t.Parallel()
	c := replicatest.Start(t, 4, patientPosts)
	l := newListener(t)
	for i := range 4 {
		id := [2]uint64{0, uint64(i)}
		if code, m := post(t, c.URL(i, "/request"), oldRequest(l, id, 1.5, "x")); code != 200 || m["status"] != "ACCEPTED" ||
			m["index"] != float64(i) {
			t.Fatalf("replica %d: %d %v", i, code, m)
		}
		l.wait(t, id, 1.5, "x", 4)
	}
}

func TestTwentyOutstandingRequestsOutOfOrder(t *testing.T) {
	t.Parallel()
	c := replicatest.Start(t, 4, patientPosts)
	l := newListener(t)
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			n := uint64((i*7 + 3) % 20)
			if code, m := post(t, c.URL(int(n%4), "/request"),
				oldRequest(l, [2]uint64{1, n}, 2, strconv.Itoa(int(n)))); code != 200 {
				t.Errorf("request %d: %d %v", n, code, m)
			}
		})
	}
	wg.Wait()
	for n := range uint64(20) {
		l.wait(t, [2]uint64{1, n}, 2, strconv.Itoa(int(n)), 4)
	}
	if d := c.Dump(0); len(d) != 20 {
		t.Fatalf("%d requests executed, want 20", len(d))
	}
}

func TestRetransmissionIsAnsweredAgainNotExecutedAgain(t *testing.T) {
	t.Parallel()
	c := replicatest.Start(t, 4, patientPosts)
	l := newListener(t)
	id := [2]uint64{5, 1}
	post(t, c.URL(0, "/request"), oldRequest(l, id, 1, "same"))
	l.wait(t, id, 1, "same", 4)
	// The original client sends a new timestamp with each retransmission.
	post(t, c.URL(0, "/request"), oldRequest(l, id, 2, "same"))
	l.wait(t, id, 2, "same", 4)
	if code, m := post(t, c.URL(0, "/request"), oldRequest(l, id, 3, "other")); code != 409 {
		t.Fatalf("different data under the same id gave %d %v, want 409", code, m)
	}
	code, m := post(t, c.URL(2, "/request"), `{"id":[5,1],"data":"same"}`)
	if code != 200 || m["status"] != "OK" || m["seq"] != 1.0 || m["result"] != "0" {
		t.Fatalf("a retransmission without a URL gave %d %v, want the original result", code, m)
	}
	if d := c.Dump(1); len(d) != 1 {
		t.Fatalf("the request was executed %d times, want once", len(d))
	}
}

func TestCurlGetsTheResultFromAnyReplica(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "state_machine: kv\n")
		for i := range 4 {
			code, m := post(t, c.URL(i, "/request"), fmt.Sprintf(`{"id":[%d,0],"data":"put k%d v%d"}`, i, i, i))
			if code != 200 || m["result"] != "OK" {
				t.Fatalf("replica %d: %d %v", i, code, m)
			}
			code, m = post(t, c.URL(3-i, "/request"), fmt.Sprintf(`{"id":[%d,1],"data":"get k%d"}`, i, i))
			if code != 200 || m["result"] != fmt.Sprintf("v%d", i) {
				t.Fatalf("replica %d: %d %v", 3-i, code, m)
			}
		}
	})
}

func TestCheckpointsAreEqualAndDropTheLog(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "ckpt_interval: 5\n")
		for n := range 23 {
			if code, m := post(t, c.URL(0, "/request"), fmt.Sprintf(`{"id":[1,%d],"data":"x"}`, n)); code != 200 {
				t.Fatal(code, m)
			}
		}
		for i := range 4 {
			until(t, fmt.Sprintf("replica %d has the low watermark 20", i),
				func() bool { return c.Status(i).GetLowWatermark() >= 20 })
			a, b := c.Status(0).GetCheckpoint(), c.Status(i).GetCheckpoint()
			if !bytes.Equal(a.GetDigest(), b.GetDigest()) || !bytes.Equal(a.GetAppRoot(), b.GetAppRoot()) ||
				len(b.GetAppRoot()) != 32 {
				t.Fatalf("the checkpoints of replicas 0 and %d differ: %v and %v", i, a, b)
			}
		}
	})
}

func TestOneReplicaAloneIsACluster(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 1, "")
		if code, m := post(t, c.URL(0, "/request"), `{"id":[1,1],"data":"x"}`); code != 200 || m["result"] != "0" {
			t.Fatal(code, m)
		}
	})
}

func TestNoQuorumIs503AndTheReplicaSaysWhy(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		c.StopReplica(2)
		c.StopReplica(3)
		until(t, "replica 0 is not ready without a quorum", func() bool {
			resp, err := web.Get(c.URL(0, "/readyz")) //nolint:noctx // bounded by the server
			if err != nil {
				t.Fatal(err)
			}
			b, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if resp.StatusCode == 503 && !strings.Contains(string(b), "reaches 2 of 4 replicas") {
				t.Fatalf("/readyz says %s, want it to report 2 of 4 replicas", b)
			}
			return resp.StatusCode == 503
		})
		if code, m := post(t, c.URL(0, "/request"), `{"id":[1,1],"data":"x"}`); code != 503 || m["code"] != "UNAVAILABLE" {
			t.Fatal(code, m)
		}
	})
}

var until = testport.Until

// learnerFor turns a diskless replica into a learner by restarting it twice. A replica that has just rejoined must wait
// ten seconds before it can rejoin again, so the test must run on a fake clock.
func learnerFor(t *testing.T, c *replicatest.Cluster, i int) {
	t.Helper()
	for _, want := range []pbftv1.ReplicaStatus{pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL,
		pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER} {
		c.StopReplica(i)
		c.Restart(i)
		until(t, fmt.Sprintf("replica %d is in %s", i, want), func() bool { return c.Status(i).GetStatus() == want })
	}
}

func TestReplicaThatLostItsMemoryStaysSilentAndSaysSo(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		for n := range 3 {
			post(t, c.URL(0, "/request"), fmt.Sprintf(`{"id":[1,%d],"data":"x"}`, n))
		}
		until(t, "replica 3 has executed 3 batches", func() bool { return c.Status(3).GetLastExecuted() >= 3 })
		learnerFor(t, c, 3)
		if s := c.Status(3); !strings.Contains(s.GetStatusReason(), "vote") {
			t.Fatalf("the status is %s with the reason %s, want a reason that mentions its vote",
				s.GetStatus(), s.GetStatusReason())
		}
		resp, err := web.Get(c.URL(3, "/readyz")) //nolint:noctx // bounded by the server
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if resp.StatusCode != 503 || !strings.Contains(string(b), "learner") {
			t.Fatalf("/readyz returned %d %s, want 503 because the replica is a learner", resp.StatusCode, b)
		}
		if code, m := post(t, c.URL(0, "/request"), `{"id":[1,9],"data":"after"}`); code != 200 {
			t.Fatal(code, m)
		}
		until(t, "replica 3 follows", func() bool { return c.Status(3).GetLastExecuted() >= 4 })
		if code, m := post(t, c.URL(3, "/request"), `{"id":[1,10],"data":"x"}`); code != 503 {
			t.Fatalf("a request to a learner gave %d %v, want 503", code, m)
		}
	})
}

// Links to replicas that have lost their memory do not count towards readiness, because those replicas cannot vote.
func TestReadinessCountsOnlyVoters(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		if code, m := post(t, c.URL(0, "/request"), `{"id":[1,0],"data":"x"}`); code != 200 {
			t.Fatal(code, m)
		}
		for _, i := range []int{2, 3} {
			until(t, "the replica has voted", func() bool { return c.Status(i).GetLastExecuted() >= 1 })
		}
		c.StopReplica(2)
		c.StopReplica(3)
		c.Restart(2)
		c.Restart(3)
		until(t, "replica 0 says that too few take part", func() bool {
			code, m := post(t, c.URL(0, "/request"), `{"id":[1,0],"data":"x"}`) // answered before, so it does not wait
			return strings.Contains(c.Status(0).GetStatusReason(), "2 of 4 replicas that are voting") || code == 503 &&
				strings.Contains(fmt.Sprint(m), "changing")
		})
	})
}

// A learner whose peers have discarded the batches that it lacks installs a certified state, and follows from there.
func TestAReplicaBeyondTheLogFetchesTheState(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "ckpt_interval: 2\nstate_machine: kv\nhistory_bytes: 1 MiB\n")
		put := func(n int) {
			t.Helper()
			value := strings.Repeat("v", 50_000+n*100)
			if code, m := post(t, c.URL(0, "/request"),
				fmt.Sprintf(`{"id":[%d,%d],"data":"put k%d %s"}`, n%5, n, n%17, value)); code != 200 {
				t.Fatal(code, m)
			}
		}
		put(0)
		until(t, "replica 3 votes", func() bool { return c.Status(3).GetLastExecuted() >= 1 })
		c.StopReplica(3)
		for n := range 39 {
			put(1 + n)
		}
		c.Restart(3)
		until(t, "replica 3 has the others' state", func() bool {
			return c.Status(3).GetLastExecuted() >= 40 && counter(c.Status(3), "states_installed") > 0
		})
		until(t, "replica 3 rejoins", func() bool {
			s := c.Status(3)
			return s.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL && s.GetEpoch() == 1 &&
				s.GetIncarnation() == 2 && s.GetInstalling() == 0
		})
		for n := range 4 {
			put(40 + n)
		}
		until(t, "replica 3 has the same checkpoint as the others", func() bool {
			a, b := c.Status(0).GetCheckpoint(), c.Status(3).GetCheckpoint()
			return a.GetN() >= 44 && a.GetN() == b.GetN() && len(b.GetAppRoot()) > 0 &&
				string(a.GetAppRoot()) == string(b.GetAppRoot()) && string(a.GetClientsRoot()) == string(b.GetClientsRoot())
		})
		if n := counter(c.Status(3), "diverged"); n != 0 {
			t.Fatal("the replica's state differs from the certified one")
		}
		d, err := pbftv1.NewAdminServiceClient(c.Conn(3)).Dump(t.Context(), &pbftv1.DumpRequest{From: 1})
		if err != nil || d.GetBegin() < 2 || d.GetBegin() != d.GetFirst() || d.GetEnd() < 45 {
			t.Fatalf("the dump has the wrong range: batches %d to %d, history from %d, error %v",
				d.GetBegin(), d.GetEnd(), d.GetFirst(), err)
		}
	})
}

func counter(s *pbftv1.GetStatusResponse, name string) uint64 {
	for _, c := range s.GetCounters() {
		if c.GetName() == name {
			return c.GetValue()
		}
	}
	return 0
}

func TestComplaintIsCounted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		if code, m := post(t, c.URL(1, "/view_change_request"), `{"action":"view change"}`); code != 200 {
			t.Fatal(code, m)
		}
		if got := c.Status(1).GetComplaints(); got != 1 {
			t.Fatalf("%d complaints were counted, want 1", got)
		}
	})
}

func TestIndexOutOfRangeAndPortInUseAreNamed(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	cfg, err := config.Parse("test",
		fmt.Appendf(nil, "durability: memory\nnodes: [{host: 127.0.0.1, port: %d}]", ln.Addr().(*net.TCPAddr).Port))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := replica.New(replica.Options{Config: cfg, Index: 1}); err == nil ||
		!strings.Contains(err.Error(), "index 1 is out of range") {
		t.Fatalf("got error %v, want one about the index", err)
	}
	if _, err := replica.New(replica.Options{Config: cfg}); err == nil ||
		!strings.Contains(err.Error(), ln.Addr().String()) {
		t.Fatalf("got error %v, want one that names the address in use", err)
	}
}
