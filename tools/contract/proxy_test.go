//go:build linux

package contract

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A proxyCaller calls the proxy of a lab as curl would.
type proxyCaller struct {
	*lab
	to endpoint
}

// withProxy runs a test against the proxy of a new cluster, whose replicas are the current ones or the released ones.
func withProxy(t *testing.T, app string, test func(proxyCaller)) {
	for name, m := range map[string]mix{"current": current(), "released": {replicas: *release, clients: *source}} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, m, cluster.Options{App: app, Settings: []string{keepPrimary}})
			test(proxyCaller{lab: l, to: endpoint{addr: l.Endpoint(proxyHost), timeout: time.Minute}})
		})
	}
}

// expect makes a call, which must get the given HTTP status, and a body with all the given parts.
func (p proxyCaller) expect(code int, path, body string, parts ...string) answer {
	p.t.Helper()
	var content []byte
	if body != "" {
		content = []byte(body)
	}

	a := p.to.call(p.ctx, path, content)
	for _, part := range append(parts, fmt.Sprintf("%d %s: ", code, http.StatusText(code))) {
		if !strings.Contains(a.Message, part) {
			p.t.Errorf("%s %.200s: the answer lacks %s: %s", path, body, part, a.Message)
		}
	}
	return a
}

// add returns the body of POST /request that adds 1 to a counter, with further fields.
func add(counter string, fields ...string) string {
	return "{" + strings.Join(append(fields, fmt.Sprintf(`"data":%q`, addition(counter))), ",") + "}"
}

func addition(counter string) string { return fmt.Sprintf(`{"op":"add","key":%q,"amount":1}`, counter) }

// sum returns a part of the answer to a write that has brought a counter to n.
func sum(n int) string { return fmt.Sprintf(`\"value\":\"%d\"`, n) }

func (p proxyCaller) expectCount(counter string, want int) {
	p.t.Helper()
	p.expect(200, "/read", fmt.Sprintf(`{"data":"get %s"}`, counter), fmt.Sprintf(`"result":"%d"`, want))
}

func TestEveryKindOfWriteIsExecutedOnceThroughTheProxy(t *testing.T) {
	const first, repeated = `"repeated":false`, `"repeated":true`
	withProxy(t, "kv", func(p proxyCaller) {
		p.expect(200, "/request", add("keyed", `"idempotency_key":"a"`), first)
		p.expect(200, "/request", add("keyed", `"idempotency_key":"a"`), repeated)
		p.expect(422, "/request", add("other", `"idempotency_key":"a"`))
		p.expectCount("keyed", 1)

		unnamed := p.expect(200, "/request", add("unnamed"))
		p.expect(200, "/request", add("unnamed"))
		p.expectCount("unnamed", 2)
		outcome := fmt.Sprintf("/v1/clients/%d/outcomes/%d", unnamed.body.ID[0], unnamed.body.ID[1])
		p.expect(200, outcome, "", `"status":"REPLY_STATUS_OK"`, `"final":true`)

		p.expect(200, "/request", add("numbered", `"id":[7,1]`), `"id":[7,1]`)
		p.expect(200, "/request", add("numbered", `"id":[7,1]`), sum(1))
		p.expect(409, "/request", add("other", `"id":[7,1]`), "use 2 or higher")
		p.expect(409, "/request", add("numbered", `"id":[7,1]`, `"session":5`))
		p.expect(200, "/request", add("numbered", `"id":[7,2]`, `"session":5`), sum(2))
		p.expect(200, "/request", add("numbered", `"id":[7,2]`, `"session":5`), sum(2))
		p.expectCount("numbered", 2)
		p.expect(200, "/v1/clients/7", "", `"next":3`)
		p.expect(200, "/v1/clients/7/outcomes/2?session=6", "", `"status":"REPLY_STATUS_REJECTED"`, `"final":true`)
		p.expect(200, "/v1/clients/7/outcomes/3", "", `"status":"REPLY_STATUS_NOT_EXECUTED"`, `"final":false`)
		p.expect(400, "/v1/clients/shop%2F7/outcomes/2", "", "wrong form")

		p.expect(200, "/request", add("both", `"id":[8,1]`, `"idempotency_key":"b"`), first, `"id":[8,1]`)
		p.expect(200, "/request", add("both", `"id":[8,1]`, `"idempotency_key":"b"`), repeated)
		p.expect(200, "/request", add("both", `"id":[8,2]`, `"idempotency_key":"b"`), repeated, "request 1 of client")
		p.expect(200, "/request", add("both", `"id":[8,2]`, `"idempotency_key":"b"`), repeated)
		p.expect(200, "/request", add("both", `"idempotency_key":"b"`), repeated, `"id":[8,1]`)
		p.expect(422, "/request", add("other", `"id":[8,3]`, `"idempotency_key":"b"`))
		p.expect(409, "/request", add("both", `"id":[8,1]`, `"idempotency_key":"c"`), "not under the idempotency key")
		p.expect(409, "/request", add("other", `"id":[8,1]`, `"idempotency_key":"c"`), "already used")
		p.expectCount("both", 1)

		// A retry has gained a key, which the replicas cannot know.
		p.expect(409, "/request", add("numbered", `"id":[7,1]`, `"idempotency_key":"d"`), "not under the idempotency key")
		p.expect(200, "/request", add("leap", `"id":[7,5000]`))
		p.expect(409, "/request", add("numbered", `"id":[7,1]`, `"idempotency_key":"d"`), "not under the idempotency key")
		p.expect(200, "/request", add("numbered", `"id":[7,1]`), sum(1))
		p.expect(409, "/request", add("numbered", `"id":[7,3]`), "never will be")
		p.expect(200, "/v1/clients/7/outcomes/3", "", `"status":"REPLY_STATUS_NOT_EXECUTED"`, `"final":true`)
		p.expectCount("numbered", 2)

		p.expect(400, "/read", add("other"), "not a read")
		p.expect(200, "/v1/entries?key=other", "", `"entries":[]`)
		p.expect(200, "/v1/submit", `{"op":"cHV0IGEgYg==","prove":true}`, `"receipt":{`, `"signatures":[{`)
	})
}

func TestTheProxyRefusesWhatWouldHarmItsOtherCallers(t *testing.T) {
	withProxy(t, "kv", func(p proxyCaller) {
		retention := idempotency.RetentionOp{Set: true, Own: time.Minute}
		body, err := json.Marshal(map[string][]byte{"op": retention.Bytes()})
		p.must(err)
		p.expect(400, "/v1/submit", string(body), "cannot set a retention")

		foreign := fmt.Sprintf(`"id":[%s0,1]`, request.ProxyStem("another"))
		p.expect(400, "/request", add("n", foreign), "was not chosen by a proxy with the name")
		p.expect(400, "/request", add("n", foreign, `"idempotency_key":"a"`), "was not chosen by a proxy with the name")

		leap := fmt.Sprintf(`"id":[7,%d]`, uint64(request.MaxNumber))
		p.expect(400, "/request", add("n", leap), "would close all lower numbers")
		p.expect(400, "/request", add("n", leap, `"idempotency_key":"a"`), "would close all lower numbers")
		p.expect(400, "/request", add("n", leap, `"client_url":"http://127.0.0.1:1/"`), "would close all lower numbers")

		p.expect(403, "/request", add("n", `"client_url":"http://127.0.0.2:1/"`), "is not allowed")
		p.expect(400, "/request", add("n", `"session":5`), "session and since need one")
		p.expect(400, "/v1/submit", `{"op":"cHV0IG4gMQ==","number":5}`, "leave all of them out")
		p.expect(400, "/request", `{"data":"put n `+strings.Repeat("x", 1<<20)+`"}`, "the limit is")
		p.expect(413, "/request", `{"data":"put n `+strings.Repeat("x", 2<<20)+`"}`, "the limit is")
		p.expect(200, "/v1/entries?key=n", "", `"entries":[]`)
	})

	withProxy(t, "etcd", func(p proxyCaller) {
		for _, fields := range []string{`"timestamp":1`, `"id":[7,1]`, `"idempotency_key":"a"`} {
			p.expect(400, "/request", add("n", fields), "is not an operation of the application etcd")
		}
	})
}

func TestTheProxyNeverInvitesASecondWriteAndFinishesWhatItHasAccepted(t *testing.T) {
	withProxy(t, "kv", func(p proxyCaller) {
		replies := make(chan struct{}, 1)
		listener := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { replies <- struct{}{} }))
		defer listener.Close()
		p.expect(200, "/request", add("unnamed"))

		primary := p.suspendPrimary()
		accepted := p.expect(200, "/request", add("accepted", `"client_url":"`+listener.URL+`"`), `"status":"ACCEPTED"`)
		hurried := p
		hurried.to.timeout = time.Second
		unknown := hurried.expect(424, "/request", add("unnamed"))
		hurried.expect(504, "/request", unknown.Request, `"retry":`)
		hurried.expect(504, "/request", add("keyed", `"idempotency_key":"a"`))
		hurried.expect(504, "/request", add("numbered", `"id":[7,1]`))

		// A stopping proxy still owes the reply.
		p.must(p.proxy.Signal(syscall.SIGTERM))
		p.must(p.Await(p.ctx, func() error {
			if a := p.to.call(p.ctx, "/healthz", nil); !a.broken {
				return errors.New("the proxy's port is still open")
			}
			return nil
		}))
		p.must(primary.Signal(syscall.SIGCONT))

		select {
		case <-replies:
		case <-p.ctx.Done():
			p.t.Fatal("the reply was never posted")
		}

		p.killProxy()
		p.startProxy()
		var identity requestBody
		p.must(json.Unmarshal([]byte(accepted.Request), &identity))
		identity.Data = addition("accepted")
		again, err := json.Marshal(identity)
		p.must(err)
		p.expect(200, "/request", string(again), sum(1))
		p.expect(200, "/request", unknown.Request, sum(2))
		p.expect(200, "/request", add("keyed", `"idempotency_key":"a"`), sum(1))
		p.expect(200, "/request", add("numbered", `"id":[7,1]`), sum(1))
		p.expectCount("accepted", 1)
		p.expectCount("unnamed", 2)
	})
}
