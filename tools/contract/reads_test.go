//go:build linux

package contract

import (
	"crypto/tls"
	"encoding/json"
	"os"
	"testing"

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

var readers = map[string]func(*job) answer{
	"v1-read":       func(j *job) answer { return readJSON(j, j.replica()) },
	"grpc":          func(j *job) answer { return readGRPC(j, j.replica()) },
	"proxy-v1-read": func(j *job) answer { return readJSON(j, j.proxy()) },
	"proxy-grpc":    func(j *job) answer { return readGRPC(j, j.proxy()) },
	"pbft-submit":   func(j *job) answer { return j.pbft(j.lab.ctx, "submit", "--read") },
	"go":            func(j *job) answer { return library("go").run(j.lab.ctx, j, "read") },
	"python":        func(j *job) answer { return library("python").run(j.lab.ctx, j, "read") },
	"typescript":    func(j *job) answer { return library("typescript").run(j.lab.ctx, j, "read") },
}

func TestAReadKnowsItsCallerAtEveryEntrance(t *testing.T) {
	m := mix{replicas: *headTree, clients: *headTree}
	m.skipUnlessBuilt(t)

	l := newLab(t, m, cluster.Options{App: "program"})
	l.must(os.WriteFile(l.Path("who.star"), []byte(whoAsks), 0o600))
	l.pbft("program", "propose", "who.star", "--reason", "a test")

	key, err := tls.LoadX509KeyPair(l.Path(keyFile), l.Path(keyFile))
	l.must(err)
	l.tls.Certificates = []tls.Certificate{key}

	for name, read := range readers {
		j := &job{lab: l, op: "who", timeout: callTimeout}
		a := read(j)
		for ; a.Verdict == unknown && j.calls < maxCalls; j.calls++ {
			a = read(j)
		}

		if a.Verdict != executed || a.Result != keyName {
			t.Errorf("%s: got %+v, want the result %q", name, a, keyName)
		}
	}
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

	reply, err := pbftv1.NewReadServiceClient(conn).Read(j.lab.ctx, &pbftv1.ReadRequest{Op: []byte(j.op)})
	switch status.Code(err) {
	case codes.OK:
		return answer{Verdict: executed, Result: string(reply.GetResult())}
	case codes.Unavailable, codes.DeadlineExceeded:
		return answer{Verdict: unknown, Message: err.Error()}
	default:
		return failure(err)
	}
}
