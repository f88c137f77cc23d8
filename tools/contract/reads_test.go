//go:build linux

package contract

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// whoAsks is a program that answers with the name of its caller.
const whoAsks = `
def apply(op):
    return pbft.caller()
`

// till is a program whose payment looks like a read until it has asked for the time.
const till = `
def apply(op):
    if op != "total":
        pbft.time_us()
    if op == "pay":
        pbft.put("total", pbft.get("total", "") + "I")
    return pbft.get("total", "")
`

// A reader is a way of sending a read.
type reader struct {
	name string
	read func(*job) answer

	needsKeys bool
	atReplica bool // atReplica is set if a replica reads for the caller. If clients have keys, it cannot order a read.
}

var readers = []reader{
	{name: "read", atReplica: true, read: func(j *job) answer { return readText(j, j.replica()) }},
	{name: "v1-read", atReplica: true, read: func(j *job) answer { return readJSON(j, j.replica()) }},
	{name: "grpc", atReplica: true, read: func(j *job) answer { return readGRPC(j, j.replica()) }},
	{name: "proxy-read", needsKeys: true, read: func(j *job) answer { return readText(j, j.proxy()) }},
	{name: "proxy-v1-read", needsKeys: true, read: func(j *job) answer { return readJSON(j, j.proxy()) }},
	{name: "proxy-grpc", needsKeys: true, read: func(j *job) answer { return readGRPC(j, j.proxy()) }},
	{name: "pbft-submit", read: func(j *job) answer { return j.pbft(j.lab.ctx, "submit", "--read") }},
	{name: "go", read: goLibrary.read},
	{name: "python", needsKeys: true, read: pythonLibrary.read},
	{name: "typescript", needsKeys: true, read: typeScriptLibrary.read},
}

// newReadLab starts a cluster of the version under test. source is its program, or "".
func newReadLab(t *testing.T, o cluster.Options, source string) *lab {
	l := newLab(t, current(), o)
	if source != "" {
		l.deploy(source)
	}
	if !o.NoKeys {
		l.presentKey()
	}
	return l
}

// presentKey has plain calls to a replica prove the jobs' key. A read needs that, because it has no signature.
func (l *lab) presentKey() {
	key, err := tls.LoadX509KeyPair(l.Path(keyFile), l.Path(keyFile))
	l.must(err)
	l.tls.Certificates = []tls.Certificate{key}
}

// readEverywhere sends a read through all entrances at once, and passes each answer to check. While an answer advises
// it, the read is repeated, up to the given number of calls.
func (l *lab) readEverywhere(op string, timeout time.Duration, calls int, check func(reader, answer)) {
	var running sync.WaitGroup
	for _, r := range readers {
		if r.needsKeys && l.NoKeys {
			continue
		}

		running.Go(func() {
			j := &job{lab: l, op: op, timeout: timeout}
			a := r.read(j)
			for j.calls = 1; a.Verdict == unknown && j.calls < calls; j.calls++ {
				a = r.read(j)
			}
			check(r, a)
		})
	}
	running.Wait()
}

func (l *lab) expectEverywhere(op, want string) {
	l.readEverywhere(op, callTimeout, maxCalls, func(r reader, a answer) {
		// Without keys, a replica reads under a name of its own, to which the ledger shows no account.
		isStranger := l.NoKeys && r.atReplica && l.App == "ledger"
		if a.Verdict != executed || (a.Result != want && !isStranger) {
			l.t.Errorf("%s, %q: got %+v, want the result %q", r.name, op, a, want)
		}
	})
}

func TestAReadKnowsItsCallerAtEveryEntrance(t *testing.T) {
	newReadLab(t, cluster.Options{App: "program"}, whoAsks).expectEverywhere("who", keyName)
}

// A mistake is a write that is sent as a read.
type mistake struct {
	app, source string
	setUp       []string
	write       string
	read, want  string // The read would show the write.
	slow        bool   // slow keeps it out of the gate.
}

var mistakes = []mistake{
	{app: "kv", setUp: []string{"put colour red"}, write: "put colour blue", read: "get colour", want: "red"},
	{app: "program", source: till, setUp: []string{"pay"}, write: "pay", read: "total", want: "I"},
	{
		app: "ledger", setUp: []string{"open shop/till", "deposit shop/till 1"}, write: "deposit shop/till 5",
		read: "balance shop/till", want: "1, of which 0 reserved", slow: true,
	},
}

func TestAWriteThatIsSentAsAReadIsNeverExecuted(t *testing.T) {
	for _, m := range mistakes {
		t.Run(m.app, func(t *testing.T) {
			if m.slow {
				skipInTheGate(t)
			}
			m.testWithAndWithoutKeys(t)
		})

		t.Run(m.app+"-before-ordered-reads", func(t *testing.T) {
			skipInTheGate(t)
			m.testWithAndWithoutKeys(t, "rules_version: 6")
		})
	}
}

func (m mistake) testWithAndWithoutKeys(t *testing.T, settings ...string) {
	o := cluster.Options{App: m.app, Settings: settings}
	t.Run("keys", func(t *testing.T) { m.test(t, o) })

	if m.source == "" { // Only administrators can deploy a program.
		o.NoKeys = true
		t.Run("no-keys", func(t *testing.T) { m.test(t, o) })
	}
}

func (m mistake) test(t *testing.T, o cluster.Options) {
	l := newReadLab(t, o, m.source)
	for _, op := range m.setUp {
		l.write(op)
	}
	logged := len(l.dump().results()[m.write])

	l.readEverywhere(m.write, callTimeout, maxCalls, func(r reader, a answer) {
		if a.Verdict != failed || !strings.Contains(a.Message, "so it was not executed") {
			t.Errorf("%s: got %+v, want a refusal", r.name, a)
		}
	})

	// Whatever is sent while there is no quorum may still be ordered once the replicas are back.
	l.signal(syscall.SIGSTOP, 2, 3)
	l.readEverywhere(m.write, 2*time.Second, 2, func(r reader, a answer) {
		if a.Verdict == executed {
			t.Errorf("%s: got %+v without a quorum", r.name, a)
		}
	})
	l.signal(syscall.SIGCONT, 2, 3)

	if now := len(l.dump().results()[m.write]); now != logged {
		t.Errorf("the write was executed %d times", now-logged)
	}
	l.expectEverywhere(m.read, m.want)
}

func TestAReadThatNeedsTheTimeLeavesTheLogOnceTheRulesAreRaised(t *testing.T) {
	skipInTheGate(t)
	l := newReadLab(t, cluster.Options{App: "program", Settings: []string{"rules_version: 6"}}, till)
	l.write("pay")
	readAndCount := func() int {
		l.readEverywhere("total now", callTimeout, maxCalls, func(r reader, a answer) {
			if !r.atReplica && (a.Verdict != executed || a.Result != "I") {
				t.Errorf("%s: got %+v, want the result I", r.name, a)
			}
		})
		return len(l.dump().results()["total now"])
	}

	before := readAndCount()
	if before == 0 {
		t.Error("the earlier rules have answered the read without submitting it")
	}

	// The proxy keeps running, and the clients keep their file.
	file, err := os.ReadFile(l.Path("pbft.yaml"))
	l.must(err)
	l.pbft("member", "set", "rules_version=7")
	l.must(os.WriteFile(l.Path("pbft.yaml"), file, 0o600))

	l.must(l.Await(l.ctx, func() error {
		earlier := before
		if before = readAndCount(); before > earlier {
			return fmt.Errorf("%d reads were submitted as operations", before-earlier)
		}
		return nil
	}))
}

// write has an operation executed, whatever the application makes of it.
func (l *lab) write(op string) {
	const unusedID = 1000
	j := &job{lab: l, id: unusedID, op: op, timeout: callTimeout}
	if a := goLibrary.send(l.ctx, j); a.Verdict != executed {
		l.t.Fatalf("%s: got %+v", op, a)
	}
}

func (l *lab) signal(s syscall.Signal, replicas ...int) {
	for _, i := range replicas {
		l.must(l.Procs[i].Signal(s))
	}
}

func readText(j *job, to endpoint) answer {
	body, err := json.Marshal(map[string]string{"data": j.op})
	if err != nil {
		return failure(err)
	}
	return to.call(j.lab.ctx, "/read", body)
}

func readJSON(j *job, to endpoint) answer {
	body, err := json.Marshal(submission{Op: []byte(j.op)})
	if err != nil {
		return failure(err)
	}
	return to.call(j.lab.ctx, "/v1/read", body).decoded()
}

func readGRPC(j *job, to endpoint) answer {
	conn, err := to.dial()
	if err != nil {
		return failure(err)
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(j.lab.ctx, to.timeout)
	defer cancel()
	reply, err := pbftv1.NewReadServiceClient(conn).Read(ctx, &pbftv1.ReadRequest{Op: []byte(j.op)})
	switch status.Code(err) {
	case codes.OK:
		return answer{Verdict: executed, Result: string(reply.GetResult())}
	case codes.Unavailable, codes.DeadlineExceeded:
		return answer{Verdict: unknown, Message: err.Error()}
	default:
		return refusalIn(err)
	}
}
