//go:build !quick

package proxy

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const addOne = `"data":{"op":"add","key":"n","amount":1}`

func withCounter(t *testing.T, test func(*testing.T, *running)) {
	runProxy(t, setUp{version: "9", settings: "state_machine: kv"}, test)
}

// add adds one to the counter, in a call with further fields.
func (r *running) add(t *testing.T, fields string, texts ...string) {
	t.Helper()
	r.want(t, "POST", "/request", "{"+fields+addOne+"}", texts...)
}

func (r *running) wantCount(t *testing.T, want int) {
	t.Helper()
	r.want(t, "POST", "/read", `{"data":"get n"}`, fmt.Sprintf(`"result":"%d"`, want))
}

func TestAWriteWithANumberAndAKeyIsExecutedOnceByEither(t *testing.T) {
	withCounter(t, func(t *testing.T, r *running) {
		r.add(t, `"id":[7,1],`, "200 OK")
		r.add(t, `"id":[7,1],"idempotency_key":"a",`, "409", "not under the idempotency key")
		r.add(t, `"id":[7,1],"session":5,"idempotency_key":"a",`, "409", "already used")

		r.add(t, `"id":[7,2],"idempotency_key":"b",`, `"repeated":false`)
		r.add(t, `"id":[7,2],"idempotency_key":"b",`, `"repeated":true`)
		r.add(t, `"id":[7,3],"idempotency_key":"b",`, `"repeated":true`)
		r.add(t, `"id":[7,2],`, `"value":"2"`)

		r.want(t, "POST", "/request", `{"id":[7,5000],"data":"put other x"}`, "200 OK")
		r.add(t, `"id":[7,1],"idempotency_key":"a",`, "409", "not under the idempotency key")
		r.add(t, `"id":[7,2],"idempotency_key":"b",`, `"repeated":true`)
		r.wantCount(t, 2)
	})
}

func TestCallersCannotHarmEachOther(t *testing.T) {
	withCounter(t, func(t *testing.T, r *running) {
		r.add(t, fmt.Sprintf(`"id":[%s0,1],`, request.ProxyStem("another")), "400", "was not chosen by a proxy")

		// The proxy must refuse this itself, and so in the caller's terms, because a faulty primary would order it.
		r.add(t, fmt.Sprintf(`"id":[7,%d],`, uint64(request.MaxNumber)),
			"400", `would close all lower numbers and leave client \"7\"`)
		r.want(t, "POST", "/read", `{"data":"get n"}`, "NOT_FOUND")

		retention := idempotency.RetentionOp{Set: true, Own: time.Minute}
		body := `{"op":"` + base64.StdEncoding.EncodeToString(retention.Bytes()) + `"}`
		r.want(t, "POST", "/v1/submit", body, "400", "cannot set a retention")
	})
}

func TestAWriteGoesOnAfterItsCallerHasHungUp(t *testing.T) {
	withCounter(t, func(t *testing.T, r *running) {
		testport.Spread(t, r.Config.Nodes, 100*time.Millisecond) // The proxy has yet to claim its id.
		ctx, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(50*time.Millisecond, hangUp)

		_, err := pbftv1.NewClientServiceClient(r.conn).Submit(ctx, &pbftv1.SubmitRequest{Op: []byte("put n 1")})
		if status.Code(err) != codes.Canceled {
			t.Fatalf("got %v, want the call to be cancelled", err)
		}
		time.Sleep(5 * time.Second)
		r.wantCount(t, 1)
	})
}

func TestWritesWaitWhileTheOthersHaveUsedUpTheMemory(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		d := &proxy{memory: semaphore.NewWeighted(maxWriteBytes)}
		admit := func(size int) (func(), error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			w := &write{d: d, Write: &api.Write{SubmitRequest: &pbftv1.SubmitRequest{Op: make([]byte, size)}}}
			return w.admit(ctx)
		}

		release, err := admit(1 << 20)
		check(t, err)
		for range 8192 - 65 {
			_, err := admit(0)
			check(t, err)
		}
		if _, err := admit(0); status.Code(err) != codes.Unavailable {
			t.Errorf("a write beyond the limit got %v, want UNAVAILABLE", err)
		}

		time.AfterFunc(time.Second/2, release)
		_, err = admit(1 << 20)
		check(t, err)
	})
}

// wantReceipt makes a call, whose response "pbft verify" must accept as the receipt of an operation.
func (r *running) wantReceipt(t *testing.T, method, path, body string, code int, op string) {
	t.Helper()
	response := r.send(t, method, path, body)
	text, err := io.ReadAll(response.Body)
	check(t, err)

	saved, err := signedanswer.ParseSaved(text)
	if err == nil {
		_, err = pbftclient.VerifyReceipt(r.Config, saved.Receipt)
	}
	if err != nil || response.StatusCode != code || string(saved.Receipt.GetOp()) != op {
		t.Errorf("%s %s: got %s %s, want %d with the receipt of %q; error: %v",
			path, body, response.Status, text, code, op, err)
	}
}

func TestOneCallGetsAReceipt(t *testing.T) {
	withCounter(t, func(t *testing.T, r *running) {
		for _, fields := range []string{"", `"id":[7,1],`, `"idempotency_key":"a",`, `"idempotency_key":"a",`} {
			r.wantReceipt(t, "POST", "/request", "{"+fields+`"prove":true,"data":"put n 1"}`, 200, "put n 1")
		}
		r.wantReceipt(t, "POST", "/request", `{"prove":true,"data":"cas n 2 3"}`, 412, "cas n 2 3")
		r.wantReceipt(t, "POST", "/request", `{"prove":true,`+addOne+`}`, 200, `{"amount":1,"key":"n","op":"add"}`)

		for _, client := range []string{"7", "web%2F7"} {
			r.wantReceipt(t, "GET", "/v1/clients/"+client+"/receipts/1", "", 200, "put n 1")
		}
		r.want(t, "GET", "/v1/clients/7/receipts/2", "", "404")
	})
}

func TestTheProxyServesAllThatItDescribes(t *testing.T) {
	withCounter(t, func(t *testing.T, r *running) {
		var description struct{ Paths map[string]map[string]any }
		check(t, json.NewDecoder(r.send(t, "GET", "/openapi.json", "").Body).Decode(&description))
		if description.Paths["/request"] == nil {
			t.Errorf("the description has only %v", description.Paths)
		}
		for path, verbs := range description.Paths {
			for verb := range verbs {
				filled := strings.NewReplacer("{client}", "7", "{number}", "1").Replace(path)
				if r.send(t, strings.ToUpper(verb), filled, "{}").StatusCode == http.StatusNotImplemented {
					t.Errorf("%s is described, but not served", path)
				}
			}
		}

		for _, method := range methods {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
			check(t, err)
			check(t, stream.SendMsg(new(emptypb.Empty)))
			if err := stream.RecvMsg(new(emptypb.Empty)); status.Code(err) == codes.Unimplemented {
				t.Errorf("%s is listed, but fails with %v", method, err)
			}
			cancel()
		}

		r.want(t, "GET", "/v1/status", "", "501", "ask a replica")
	})
}
