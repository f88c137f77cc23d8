//go:build !quick

package proxy

import (
	"encoding/base64"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// unmet is a read of the store whose condition does not hold.
const unmet = `{"op":"atomic","conditions":[{"key":"none","exists":true}]}`

// atBothServers runs a test at a proxy of the store, and at a replica without keys.
func atBothServers(t *testing.T, test func(*testing.T, *running)) {
	const store = "state_machine: kv"
	t.Run("proxy", func(t *testing.T) {
		runProxy(t, setUp{settings: allowReplies + store, version: "8", routed: true}, test)
	})
	t.Run("replica", func(t *testing.T) {
		testport.Simulate(t, func(t *testing.T) {
			c := replicatest.Start(t, 4, "rules_version: 8\n"+store)
			conn := dial(t, c.Addr(1))
			defer conn.Close()
			time.Sleep(connectTime)
			test(t, &running{Cluster: c, addr: c.Addr(1), conn: conn})
		})
	})
}

// detailsOfRefusal returns the metadata of a gRPC call's error, which must be a refusal that quotes the given result.
func detailsOfRefusal(t *testing.T, err error, result string) map[string]string {
	t.Helper()
	s := status.Convert(err)
	if s.Code() != codes.FailedPrecondition || len(s.Details()) != 1 || !strings.Contains(s.Message(), result) {
		t.Fatalf("got %v, want a refusal with %s", err, result)
	}

	info := s.Details()[0].(*errdetails.ErrorInfo)
	if info.GetReason() != "REFUSED" || !strings.HasPrefix(info.GetMetadata()["result"], result) {
		t.Errorf("the details are %v, want a refusal with %s", info, result)
	}
	return info.GetMetadata()
}

func TestARefusalIsAnErrorAtEveryRouteButAStoredValueIsNot(t *testing.T) {
	atBothServers(t, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"put k ERROR stored"}`, "200 OK")

		for op, want := range map[string]string{
			"get k": "200 OK", "get none": "200 OK", "get a b": "412 Pre", unmet: "412 Pre",
		} {
			for _, path := range []string{"/request", "/read"} {
				r.want(t, "POST", path, fmt.Sprintf(`{"data":%q}`, op), want, `"result":"`)
			}

			body := `{"op":"` + base64.StdEncoding.EncodeToString([]byte(op)) + `"`
			r.want(t, "POST", "/v1/read", body+"}", want, `"result":"`)
			r.want(t, "POST", "/v1/submit", body+"}", want, `"result":"`)
			r.want(t, "POST", "/v1/submit", body+`,"kind":"REQUEST_KIND_READ"}`, want, `"result":"`)
		}
		r.want(t, "POST", "/read", `{"data":`+unmet+`}`, `"status":"REFUSED"`, `"result":{"status":"MISMATCH"`)

		wrong := "get a b"
		_, err := pbftv1.NewReadServiceClient(r.conn).Read(t.Context(), &pbftv1.ReadRequest{Op: []byte(wrong)})
		detailsOfRefusal(t, err, "ERROR get takes")
		_, err = pbftv1.NewClusterServiceClient(r.conn).ReadText(t.Context(), &pbftv1.ReadTextRequest{Data: &wrong})
		detailsOfRefusal(t, err, "ERROR get takes")
		_, err = pbftv1.NewCompatServiceClient(r.conn).Order(t.Context(), &pbftv1.OrderRequest{Data: &wrong})
		detailsOfRefusal(t, err, "ERROR get takes")
	})
}

func TestAProxyJudgesByTheClustersApplicationAndNotByItsFile(t *testing.T) {
	misinform := func(_ *testing.T, o *Options) {
		file := *o.Config
		file.StateMachine = "program"
		o.Config = &file
	}
	with := setUp{settings: "state_machine: kv", version: "8", routed: true, adjust: misinform}
	runProxy(t, with, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"cas k a b"}`, "412", "NOT_FOUND")
	})
}

func TestTheRepeatOfARefusedWriteIsRefusedToo(t *testing.T) {
	atBothServers(t, func(t *testing.T, r *running) {
		bodies := map[string]string{"/request": `{"data":"cas k a b"}`, "/v1/submit": `{"op":"Y2FzIGsgYSBi"}`}
		for path, body := range bodies {
			for _, replayed := range []string{"", "true"} {
				response := r.send(t, "POST", path, body, "Idempotency-Key", path)
				text, _ := io.ReadAll(response.Body)
				h := response.Header
				named := h.Get("Idempotency-Key") == path && h.Get("Idempotent-Replayed") == replayed
				repeated := fmt.Sprint(`"repeated":`, replayed != "")
				if response.StatusCode != 412 || !named || !strings.Contains(string(text), repeated) {
					t.Errorf("%s: got %s %v %s", path, response.Status, h, text)
				}
			}
		}

		for _, repeated := range []string{"false", "true"} {
			in := &pbftv1.SubmitRequest{Op: []byte("cas k a b"), IdempotencyKey: new("grpc")}
			_, err := pbftv1.NewClientServiceClient(r.conn).Submit(t.Context(), in)
			if got := detailsOfRefusal(t, err, "NOT_FOUND"); got["idempotency_key"] != "grpc" || got["repeated"] != repeated {
				t.Errorf("the details are %v, want repeated to be %s", got, repeated)
			}
		}
	})
}

func TestALookUpHasAllOfALongRefusal(t *testing.T) {
	atBothServers(t, func(t *testing.T, r *running) {
		value := strings.Repeat("v", 200<<10)
		r.want(t, "POST", "/request", `{"data":"put k `+value+`"}`, "200 OK")

		stub := pbftv1.NewClientServiceClient(r.conn)
		_, err := stub.Submit(t.Context(), &pbftv1.SubmitRequest{Op: []byte("cas k a b")})
		name := detailsOfRefusal(t, err, "MISMATCH vvv")
		number, _ := strconv.ParseUint(name["number"], 10, 64)

		whole, err := stub.GetOutcome(t.Context(), &pbftv1.GetOutcomeRequest{Client: name["client"], Number: number})
		if string(whole.GetResult()) != "MISMATCH "+value {
			t.Errorf("the look-up has %d bytes: %v", len(whole.GetResult()), err)
		}
	})
}

func TestACallThatKnowsOfARefusalIsNotMerelyAccepted(t *testing.T) {
	atBothServers(t, func(t *testing.T, r *running) {
		body := `{"data":"cas k a b","client_url":"http://` + testport.Listen(t).Addr().String() + `"`
		r.want(t, "POST", "/request", body+"}", "200 OK", "ACCEPTED")
		r.want(t, "POST", "/request", body+`,"idempotency_key":"k"}`, "412", "NOT_FOUND")
	})
}

func TestARefusalIsAnErrorThatHasItsProof(t *testing.T) {
	runProxy(t, setUp{settings: "state_machine: kv", version: "8", routed: true}, func(t *testing.T, r *running) {
		encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
		body := `{"prove":true,"op":"` + encode(unmet) + `"`
		result := encode(`{"status":"MISMATCH","condition":0}`)

		r.want(t, "POST", "/v1/submit", body+"}", "412", `"receipt":{`, result)
		r.want(t, "POST", "/v1/submit", body+`,"idempotency_key":"k"}`, "412", `"receipt":{`, result)
		r.want(t, "POST", "/v1/read", body+`,"nonce":"c2l4dGVlbiBieXRlcy4uLg=="}`, "412", `"answer":{`, result)
	})
}
