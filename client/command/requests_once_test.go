//go:build !quick

package command

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A namer posts a body with the header Idempotency-Key. It returns the response's status, headers and body.
type namer func(path, key, body string) string

func namerAt(t *testing.T, addr string) namer {
	client := &http.Client{Transport: testport.Transport()}
	return func(path, key, body string) string {
		request, err := http.NewRequest(http.MethodPost, "http://"+addr+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if key != "" {
			request.Header.Set("Idempotency-Key", key)
		}

		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return fmt.Sprintf("status %d %v %s", response.StatusCode, response.Header, text)
	}
}

// atTwoServers runs a test with two entrances of one scope: two replicas without keys, or two proxies.
func atTwoServers(t *testing.T, settings string, test func(t *testing.T, r *running, one, other namer)) {
	settings = "rules_version: 7\ndurability: disk\n" + settings
	t.Run("replicas", func(t *testing.T) {
		t.Parallel()
		testport.Simulate(t, func(t *testing.T) {
			r := startCluster(t, settings)
			test(t, r, namerAt(t, r.Addr(0)), namerAt(t, r.Addr(1)))
		})
	})
	t.Run("proxies", func(t *testing.T) {
		t.Parallel()
		testport.Simulate(t, func(t *testing.T) {
			r := startSigned(t, settings)
			key := r.grantKey(t, "web", "--rights", "submit")
			test(t, r, namerAt(t, r.serveProxy(t, key)), namerAt(t, r.serveProxy(t, key)))
		})
	})
}

// executionIn returns the fields of a response that describe the execution.
func executionIn(t *testing.T, response string) string {
	t.Helper()
	var got struct {
		ID     []uint64
		Seq    uint64
		Result string
	}
	if err := json.Unmarshal([]byte(response[strings.Index(response, "{"):]), &got); err != nil || got.Seq == 0 {
		t.Fatalf("got %s, want an execution", response)
	}
	return fmt.Sprint(got)
}

const firstCall, repeatedCall = `"repeated":false`, `"repeated":true`

func TestACallWithAnIdempotencyKeyCanBeRepeatedAnywhere(t *testing.T) {
	t.Parallel()
	atTwoServers(t, "", func(t *testing.T, r *running, one, other namer) {
		first := one("/request", `"invoice 1"`, unnumberedDeposit)
		wantAll(t, first, "status 200", `Idempotency-Key:["invoice 1"]`, `"idempotency_key":"invoice 1"`, firstCall)

		r.RestartAll()
		again := other("/request", "invoice 1", unnumberedDeposit)
		wantAll(t, again, "status 200", "Idempotent-Replayed:[true]", repeatedCall)
		if executionIn(t, again) != executionIn(t, first) {
			t.Errorf("the repeat got %s, but the first call %s", again, first)
		}

		wantAll(t, other("/v1/submit", "", `{"op":"ZGVwb3NpdA==","idempotency_key":"invoice 1"}`), repeatedCall)
		wantAll(t, other("/request", "invoice 1", `{"data":"deposit twice"}`), "status 422", "another operation")
		wantAll(t, one("/request", `"invoice`, unnumberedDeposit), "status 400", "closing quote")
		wantAll(t, one("/request", "a", `{"data":"deposit","idempotency_key":"b"}`), "status 400", "only one")

		var calls sync.WaitGroup
		responses := make([]string, 20)
		for i := range responses {
			calls.Go(func() { responses[i] = []namer{one, other}[i%2]("/request", "invoice 2", unnumberedDeposit) })
		}
		calls.Wait()
		if all := strings.Join(responses, ""); strings.Count(all, firstCall) != 1 || strings.Count(all, repeatedCall) != 19 {
			t.Errorf("overlapping calls got:\n%s", all)
		}
		r.wantDeposits(t, 2)
	})
}

func TestACallWithAKeyThatTimedOutIsSimplyRepeated(t *testing.T) {
	t.Parallel()
	atTwoServers(t, "", func(t *testing.T, r *running, one, other namer) {
		wantAll(t, one("/request", "begin", `{"data":"begin"}`), "status 200")

		// The call must arrive before the news of the stop, or a replica would refuse it at once.
		for _, n := range r.Config.Nodes {
			testport.Shape(t, n.PeerAddr(), testport.Link{Delay: 50 * time.Millisecond})
		}
		r.StopReplica(2)
		r.StopReplica(3)
		late := one("/request", "a", unnumberedDeposit)
		if wantAll(t, late, "status 504", "send the same request again"); strings.Contains(late, `"retry"`) {
			t.Errorf("the timeout names an identity: %s", late)
		}

		r.Restart(2)
		r.Restart(3)
		r.want(t, exitOK, "submit", "--timeout=5m", "the cluster is back")
		wantAll(t, other("/request", "a", unnumberedDeposit), "status 200")
		r.wantDeposits(t, 1)
	})
}

func TestARepeatGetsALongResultAfterItsNumberWasClosed(t *testing.T) {
	t.Parallel()
	atTwoServers(t, "state_machine: kv\nclient_window: 64", func(t *testing.T, r *running, one, other namer) {
		value := strings.Repeat("v", 5000)
		r.want(t, exitOK, "put", "k", value)
		wantAll(t, one("/request", "a", `{"id":[7,1],"data":"get k"}`), value, firstCall)
		r.want(t, exitOK, "put", "k", "changed")

		wantAll(t, other("/request", "a", `{"id":[7,1],"data":"get k"}`), value, repeatedCall)
		wantAll(t, other("/request", "a", `{"data":"get k"}`), value, repeatedCall)
		wantAll(t, one("/request", "", `{"id":[7,500],"data":"get k"}`), "changed")
		wantAll(t, other("/request", "a", `{"data":"get k"}`), value, repeatedCall)
		wantAll(t, other("/request", "a", `{"id":[7,1],"data":"get k"}`), value, repeatedCall)

		// A new key does not make a closed number new.
		if got := one("/request", "b", `{"id":[7,1],"data":"get k"}`); strings.Contains(got, "changed") {
			t.Errorf("the request was executed again: %s", got)
		}
	})
}

func TestANewKeyIsNotConfirmedByTheOutcomeOfAUsedNumber(t *testing.T) {
	t.Parallel()
	atTwoServers(t, "", func(t *testing.T, r *running, one, other namer) {
		const numbered = `{"id":[9,0],"data":"deposit"}`
		wantAll(t, one("/request", "a", numbered), firstCall)
		wantAll(t, one("/request", "a", numbered), repeatedCall)
		wantAll(t, one("/request", "b", numbered), "status 409", "leave out the client and the number")
		wantAll(t, other("/request", "b", unnumberedDeposit), firstCall)
		r.wantDeposits(t, 2)
	})
}

func TestAFullTableAnswersKnownKeysAndHasRoomOnceTheyExpire(t *testing.T) {
	t.Parallel()
	const settings = "idempotency_memory: 4 KiB\nidempotency_retention: 1 min"
	atTwoServers(t, settings, func(t *testing.T, r *running, one, other namer) {
		keys := 0
		response := ""
		for ; keys < 50 && !strings.Contains(response, "status 429"); keys++ {
			response = one("/request", fmt.Sprint(keys), unnumberedDeposit)
		}
		wantAll(t, response, "status 429", "Retry-After:[10]", "idempotency_retention")
		wantAll(t, other("/request", "0", unnumberedDeposit), repeatedCall)
		wantAll(t, other("/request", "", `{"data":"plain"}`), "status 200")

		b := newTestbed("")
		b.main([]string{"status", "-c", r.file})
		wantAll(t, b.stdout.String()+b.stderr.String(), "idempotency keys", "raise idempotency_memory")

		time.Sleep(81 * time.Second)
		wantAll(t, other("/request", "new", unnumberedDeposit), firstCall)
		wantAll(t, one("/request", "0", unnumberedDeposit), firstCall)
		r.wantDeposits(t, keys+1)
	})
}

func TestARepeatWithAReplyURLGetsItsReply(t *testing.T) {
	t.Parallel()
	r := startCluster(t, "rules_version: 7") // Replies are posted over real sockets.
	replies := make(chan string, 8)
	listener := &http.Server{ReadHeaderTimeout: time.Minute}
	listener.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		replies <- string(text)
	})
	go func() { _ = listener.Serve(r.replies) }()
	defer func() { _ = listener.Close() }()

	body := fmt.Sprintf(`{"data":"deposit","client_url":"http://%s/reply"}`, r.replies.Addr())
	var id string
	for i, marked := range []string{firstCall, repeatedCall} {
		response := namerAt(t, r.Addr(i))("/request", "a", body)
		wantAll(t, response, "ACCEPTED", marked)
		if i == 0 {
			id, _, _ = strings.Cut(response[strings.Index(response, `"id":`):], "]")
		}

		for range 4 {
			reply := <-replies
			if wantAll(t, reply, id, `"status":"OK","result":"0"`); strings.Contains(reply, repeatedCall) != (i == 1) {
				t.Errorf("call %d got the reply %s", i, reply)
			}
		}
	}
}

func TestUnderEarlierRulesAnIdempotencyKeyIsRefusedUntilTheyAreRaised(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 6", "durability: disk")
		key := r.grantKey(t, "web")
		proxy := namerAt(t, r.serveProxy(t, key))

		wantAll(t, proxy("/request", "a", unnumberedDeposit), "status 400", "Idempotency-Key", "rules_version=7")
		wantAll(t, proxy("/request", "", `{"data":"deposit","idempotency_key":"a"}`), "status 400", "rules_version=7")
		wantAll(t, r.want(t, exitRefused, "--key", key, "submit", "--idempotency-key=a", "deposit"), "rules_version=7")
		r.wantDeposits(t, 0)
		wantAll(t, r.want(t, exitApplication, "member", "set", "idempotency_retention=1h"), "member set rules_version=7")

		r.want(t, exitOK, "member", "set", "rules_version=7")
		time.Sleep(5 * time.Second)
		wantAll(t, proxy("/request", "a", unnumberedDeposit), firstCall)
		wantAll(t, r.want(t, exitOK, "member", "set", "idempotency_retention=7 days"), "epoch 2")
		wantAll(t, r.want(t, exitOK, "audit"), "idempotency_retention: 86400 -> 604800")
		wantAll(t, proxy("/request", "a", unnumberedDeposit), repeatedCall)
		r.wantDeposits(t, 1)
	})
}

func TestTheCommandsShareTheKeysOfTheirName(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 7", "client_window: 64")
		alice := "--key=" + r.grantKey(t, "alice", "--rights", "submit")
		bob := "--key=" + r.grantKey(t, "bob")
		const named = "--idempotency-key=invoice 1"

		wantAll(t, r.want(t, exitOK, alice, "submit", "--json", named, "deposit"), firstCall)
		wantAll(t, r.want(t, exitOK, alice, "submit", "--json", "--client=alice/2", named, "deposit"),
			repeatedCall, `"client":"alice"`)
		wantAll(t, r.want(t, exitRefused, alice, "submit", named, "deposit more"), "another operation")
		wantAll(t, r.want(t, exitUsage, alice, "submit", named, "--number=1", "deposit"), "--number")
		wantAll(t, r.want(t, exitUsage, alice, "submit", "--idempotency-key=", "deposit"), "is empty")
		r.wantDeposits(t, 1)

		r.want(t, exitOK, bob, "submit", named, "deposit")
		r.want(t, exitOK, "submit", named, "deposit")
		r.want(t, exitOK, "submit", named, "deposit")
		r.wantDeposits(t, 3)

		// The repeat has spent its number, which is final, and is answered even after the number has been closed.
		body := r.want(t, exitOK, alice, "sign", "--client=alice/3", named, "deposit")
		var sent struct{ Number uint64 }
		if err := json.Unmarshal([]byte(body), &sent); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if out, err := r.postSigned(t, body); !out.GetRepeated() || out.GetClient() != "alice" {
				t.Errorf("the signed repeat got %v, %v", out, err)
			}
			wantAll(t, r.want(t, exitReused, alice, "submit", "--client=alice/3", fmt.Sprint("--number=", sent.Number), "x"))
			r.want(t, exitOK, alice, "submit", "--client=alice/3", fmt.Sprint("--number=", sent.Number+1000), "leap")
		}

		_, err := r.postSigned(t, strings.Replace(body, "invoice 1", "invoice 2", 1))
		wantCode(t, err, codes.Unauthenticated)
		r.wantDeposits(t, 3)
	})
}

func TestAKeyInGRPCMetadataIsHonoured(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "rules_version: 7")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "idempotency-key", "a")
		for i := range 2 {
			out, err := pbftv1.NewClientServiceClient(r.Conn(i)).Submit(ctx, &pbftv1.SubmitRequest{Op: []byte("deposit")})
			if out.GetIdempotencyKey() != "a" || out.GetRepeated() != (i == 1) {
				t.Errorf("call %d got %v, %v", i, out, err)
			}
		}

		r.want(t, exitOK, "submit", "--idempotency-key=a", "deposit")
		r.wantDeposits(t, 1)
	})
}

func TestKeysSurviveASealAndARestore(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 7", "durability: disk", "idempotency_retention: 2 h")
		alice := "--key=" + r.grantKey(t, "alice")
		deposit := func(key string) string {
			return r.want(t, exitOK, alice, "submit", "--json", "--idempotency-key", key, "deposit")
		}
		wantAll(t, deposit("a"), firstCall, `"result":"0"`)

		r.beginAgain(t, false)
		wantAll(t, deposit("a"), repeatedCall, `"result":"0"`)
		wantAll(t, deposit("b"), firstCall, `"result":"1"`)

		r.beginAgain(t, true)
		wantAll(t, deposit("a"), repeatedCall, `"result":"0"`)
		wantAll(t, deposit("b"), repeatedCall, `"result":"1"`)
		wantAll(t, deposit("c"), firstCall, `"result":"2"`)
	})
}
