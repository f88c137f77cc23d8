//go:build !quick

package command

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

func question(subject pbftv1.Subject, op string) *pbftv1.ProveRequest {
	return &pbftv1.ProveRequest{Subject: subject, Op: []byte(op), Number: 1, Nonce: []byte("0123456789abcdef")}
}

func TestCommandsSaveProofsThatVerifyOffline(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "durability: disk", "ckpt_interval: 8")
		alice, file := r.grantAlice(t), filepath.Join(t.TempDir(), "proof")
		keyFile(t, r.Keys[1]+".next")
		r.want(t, exitOK, "member", "key", "1")
		r.StopReplica(2)
		r.Restart(2)
		r.WaitReady(2)
		r.StopReplica(3)
		proves := func(code int, want string, args ...string) {
			t.Helper()
			r.want(t, code, append(args, "--proof", file)...)
			wantAll(t, r.want(t, exitOK, "verify", file), want)
		}
		r.want(t, exitUsage, alice, "submit", "--proof", filepath.Join(file, "missing"), "put bob 4")
		proves(exitAbsent, "result: NOT_FOUND", alice, "get", "bob")
		proves(exitOK, "operation: put bob 5\nresult: OK", alice, "submit", "put bob 5")
		proves(exitOK, "client: admin", "submit", "--client", "admin", "put eve 6")
		proves(exitApplication, "client: alice/~reads", alice, "submit", "--read", "get "+strings.Repeat("k", 5000))
		proves(exitOK, "subject: read", alice, "get", "bob")
		text := string(sure(os.ReadFile(file)))
		wantVerdict(t, text, r.file, exitOK, "replicas 0 1 2", "operation: get bob\nresult: 5")
		wantVerdict(t, strings.Replace(text, `"NQ=="`, `"Ng=="`, 1), r.file, exitFailed)
	})
}

// A script may check a file by the exit code, and then take the receipt out of it.
func TestAGenuineProofDoesNotVouchForAnotherBesideIt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv")
		alice, file := r.grantAlice(t), filepath.Join(t.TempDir(), "proof")
		saved := func(args ...string) string {
			r.want(t, exitOK, append(args, alice, "--proof", file)...)
			return string(sure(os.ReadFile(file)))
		}
		receipt, answer := saved("submit", "put bob 5"), saved("get", "bob")
		forged := editReceipt(t, receipt, func(x *pbftv1.Receipt) { x.Op = []byte("put bob 500") })

		for _, text := range []string{
			`{"answer":` + answer + `,"receipt":` + forged + `}`,
			`{"receipt":` + forged + `,"Receipt":` + receipt + `}`,
			`{"receipt":` + forged + `,"receipt":` + receipt + `}`,
		} {
			wantVerdict(t, text, r.file, exitUsage, "more than one")
		}
		wantVerdict(t, `{"answer":null,"note":{"receipt":{}},"receipt":`+receipt+`}`, r.file, exitOK, "put bob 5\n")
		wantVerdict(t, `{"receipt":"R-481","answer":`+answer+`}`, r.file, exitOK, "get bob")
	})
}

func TestAThousandCallersOfAProxyAllGetTheirReceipts(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		call := startSigned(t, "state_machine: kv").startProxy(t)

		var callers sync.WaitGroup
		var failure sync.Once
		for range 1000 {
			callers.Go(func() {
				if got := call("/request", `{"data":"put bob 5","prove":true}`); !strings.Contains(got, `"signatures":`) {
					failure.Do(func() { t.Errorf("a caller got no receipt: %s", got) })
				}
			})
		}
		callers.Wait()
	})
}

func TestAProxyPassesOnProofsWithTheRightsOfWhoeverSigned(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "ckpt_interval: 8")
		alice, call := r.grantAlice(t), r.startProxy(t)
		for i := range 3 {
			keyFile(t, r.Keys[i]+".next")
			r.want(t, exitOK, "member", "key", fmt.Sprint(i))
		}
		time.Sleep(5 * time.Second)
		proves := func(path, body, want string) {
			t.Helper()
			response := call(path, body)
			wantAll(t, response, "200 {")
			wantVerdict(t, response[4:], r.file, exitOK, want)
		}
		sign := func(op string) string {
			return `{"prove":true,` + r.want(t, exitOK, alice, "sign", "--number", "1", op)[1:]
		}
		for range 2 {
			proves("/v1/submit", sign("put bob 5"), "client: alice\n")
		}
		wantAll(t, call("/v1/submit", sign("put bob 6")), "409 {")
		proves("/v1/submit", `{"prove":true,"client":"7","number":1,"op":"Z2V0IGJvYg=="}`, "client: web/7")
		proves("/v1/read", `{"prove":true,"op":"Z2V0IGJvYg==","nonce":"MDEyMzQ1Njc4OWFiY2RlZg=="}`, "result: 5")
		wantAll(t, call("/v1/read", `{"prove":true,"op":"Z2V0IGJvYg=="}`), "400 {", "nonce")

		key := sure(keys.ReadKey(strings.TrimPrefix(alice, "--key=")))
		q := question(pbftv1.Subject_SUBJECT_RECEIPT, "alice")
		body := func() string { return string(sure(wire.Marshaler{}.Marshal(q))) }
		wantAll(t, call("/v1/prove", body()), "403 {")
		id := r.Config.ClusterID
		q.Token = keys.MakeToken(key, id, signedanswer.QuestionDigest(id, q), time.Now().Add(3*time.Second))
		proves("/v1/prove", body(), "put bob 5")
		q.Number++
		wantAll(t, call("/v1/prove", body()), "401 {", "another question")
		q.Number--
		time.Sleep(3 * time.Second)
		wantAll(t, call("/v1/prove", body()), "401 {", "expired")
		q = question(pbftv1.Subject_SUBJECT_EVENTS, "1")
		wantAll(t, call("/v1/prove", body()), "403 {")
		q = question(pbftv1.Subject_SUBJECT_NUMBERS, "")
		proves("/v1/prove", body(), "epoch: 3")
	})
}

func TestOnlyTheNamedOriginsMayCallAProxy(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const origin = "https://app.example"
		r := startSigned(t)
		alice := r.grantAlice(t)
		r.wants(t, exitUsage, "--origin must be", alice, "serve", "--allow-anonymous", "--origin", "*")
		addr := r.serveProxy(t, strings.TrimPrefix(alice, "--key="), "--origin", origin)
		for _, c := range [][4]string{
			{"OPTIONS", origin, addr, "204 " + origin}, {"GET", origin, addr, "200 " + origin},
			{"GET", origin + ".evil", addr, "403 "}, {"OPTIONS", "null", addr, "204 "},
			{"GET", origin, "rebound.example", "403 " + origin},
		} {
			in := sure(http.NewRequestWithContext(t.Context(), c[0], "http://"+addr+"/v1/clients/7", nil))
			in.Header, in.Host = http.Header{"Origin": {c[1]}, "Sec-Fetch-Site": {"cross-site"}}, c[2]
			out := sure(testport.Transport().RoundTrip(in))
			_ = out.Body.Close()
			if got := fmt.Sprint(out.StatusCode, " ", out.Header.Get("Access-Control-Allow-Origin")); got != c[3] {
				t.Errorf("%v: got %q, want %q", c[:3], got, c[3])
			}
		}
	})
}

func TestAProvedReadTakesNoExtraRoundTrip(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const delay = 200 * time.Millisecond
		r := startSigned(t, "state_machine: kv")
		testport.Spread(t, r.Config.Nodes, delay)
		time.Sleep(10 * time.Second)
		r.StopReplica(3)
		took := func(prove bool) time.Duration {
			began, in := time.Now(), &pbftv1.ReadRequest{Op: []byte("get a"), Prove: &prove, Nonce: make([]byte, 16)}
			if out := sure(pbftv1.NewReadServiceClient(r.Conn(1)).Read(t.Context(), in)); prove {
				sure(pbftclient.VerifyAnswer(r.Config, out.GetAnswer()))
			}
			return time.Since(began)
		}
		if plain, proved := min(took(false), took(false)), took(true); proved > plain+delay {
			t.Errorf("a proved read took %v, and an ordinary one %v", proved, plain)
		}
	})
}

func TestSignedPagesOmitNothingWhileWritesContinue(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const writes = 30
		r := startSigned(t)
		client, done := r.Client("alice"), make(chan struct{})
		testport.Shape(t, r.Config.Nodes[0].PeerAddr(), testport.Link{Delay: 5 * time.Millisecond})
		go func() {
			defer close(done)
			for range writes {
				sure(client.Submit(t.Context(), []byte("an operation")))
			}
		}()
		for from, seen, i := "1.0", 0, 0; seen != writes; i++ {
			q := question(pbftv1.Subject_SUBJECT_LOG, from)
			a := sure(pbftv1.NewClusterServiceClient(r.Conn(i%4)).Prove(t.Context(), q)).GetAnswer()
			sure(pbftclient.VerifyAnswer(r.Config, a))
			page := a.GetResult()
			if page[0] != 0 {
				t.Fatalf("the page at %s has the state %d, after %d of %d entries", from, page[0], seen, writes)
			}
			from = fmt.Sprint(binary.BigEndian.Uint64(page[1:]), ".", binary.BigEndian.Uint32(page[9:]))
			seen += strings.Count(string(page), "an operation")
		}
		<-done
	})
}

// A greeter answers every read with its greeting and the caller's name.
type greeter struct {
	statemachine.StateMachine
	greeting string
}

func (g greeter) Read(_ []byte, st statemachine.View, b []byte) ([]byte, bool) {
	return append(b, g.greeting+st.(statemachine.CallerView).Caller()...), true
}

func TestALiarCannotSpoilAProvedReadThatDependsOnTheCaller(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		app := func(greeting string) func() statemachine.StateMachine {
			return func() statemachine.StateMachine { return greeter{kv.New(), greeting} }
		}
		c := replicatest.StartApp(t, app("hello "), replicatest.Options{Keys: true})
		c.Upgrade(3, app("a lie "))
		s := sure(c.Client("alice").Session("alice"))
		_, receipt, err := s.SubmitProved(t.Context(), []byte("put a b"))
		sure(pbftclient.VerifyReceipt(c.Config, sure(receipt, err)))
		for range 20 {
			r, proof, err := s.ReadProved(t.Context(), nil)
			if string(r.Value) != "hello alice" || proof.GetAnswer().GetCaller() != "alice" {
				t.Fatalf("got %q, %v, %v", r.Value, proof, err)
			}
			sure(pbftclient.VerifyAnswer(c.Config, proof.GetAnswer()))
		}
		q := question(pbftv1.Subject_SUBJECT_READ, "")
		q.Own = true
		lie := sure(pbftv1.NewClusterServiceClient(c.Conn(3)).Prove(t.Context(), q)).GetAnswer()
		if string(lie.GetResult()) != "a lie admin" || len(lie.GetSignatures()) != 1 {
			t.Errorf("the liar's own answer is %v", lie)
		}
	})
}
