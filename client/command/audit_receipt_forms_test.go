//go:build !quick

package command

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestTheWrongFormOfAnIDIsRefusedWithTheRightOne(t *testing.T) {
	t.Parallel()
	for _, rights := range []string{"submit", "submit,history"} {
		t.Run(rights, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				w := proxiedWrite{running: startSigned(t, "state_machine: kv", "rules_version: 9"), number: 5}
				w.key = w.grantKey(t, "web", "--rights", rights)
				w.proxy = "http://" + w.serveProxy(t, w.key)

				wantAll(t, w.post(t, "/request", `{"data":"put x 2","id":[77,5]}`), `"id":[77,5]`)
				w.wantOtherForms(t, "77", "web/77")

				w.wants(t, exitOK, "OK", "--key", w.key, "submit", "--client", "web/~1", "--number", "5", "put y 1")
				w.wantOtherForms(t, "~1", "web/~1")

				w.wants(t, exitOK, "OK", "--key", w.key, "submit", "--client", "web", "--number", "5", "put z 1")
				wantAll(t, w.outcomeAtProxy("web"), fmt.Sprintf(`use \"%s\"`, request.ProxyStem("web")))

				wantAll(t, w.get("/v1/clients/77/receipts/5"), `"client":"web/77"`)

				// A request that exists under neither form has really not been executed.
				w.number = 6
				wantAll(t, w.outcomeAtProxy("web/77"), "REPLY_STATUS_NOT_EXECUTED")
				if rights != "submit" {
					receipt, _, outcome := w.questions("77")
					wantAll(t, w.prove(t, receipt), "has not been executed yet")
					wantAll(t, w.prove(t, outcome), "has not been executed yet")
					w.wants(t, exitNotExecuted, "not been executed", "--key", w.key, "receipt", "77", "6")
				}
			})
		})
	}
}

func (w proxiedWrite) post(t *testing.T, path, body string) string {
	t.Helper()
	return post(t, &http.Client{Transport: testport.Transport()}, w.proxy+path, body)
}

func (w proxiedWrite) prove(t *testing.T, q *pbftv1.ProveRequest) string {
	t.Helper()
	return w.post(t, "/v1/prove", string(sure(wire.Marshaler{}.Marshal(q))))
}

func (w proxiedWrite) outcomeAtProxy(id string) string {
	return w.get(fmt.Sprint("/v1/clients/", url.PathEscape(id), "/outcomes/", w.number))
}

func (w proxiedWrite) get(path string) string {
	client := &http.Client{Transport: testport.Transport()}
	response := sure(client.Get(w.proxy + path))
	defer response.Body.Close()
	return string(sure(io.ReadAll(response.Body)))
}

// wantOtherForms expects each route to answer for one form of an id, and to name that form if it is given the other.
func (w proxiedWrite) wantOtherForms(t *testing.T, atProxy, inCluster string) {
	t.Helper()
	receipt, dated, outcome := w.questions(atProxy)
	for _, q := range []*pbftv1.ProveRequest{receipt, dated, outcome} {
		wantAll(t, w.prove(t, q), "400 {", fmt.Sprintf(`use \"%s\"`, inCluster))
	}
	receipt, _, _ = w.questions(inCluster)
	wantAll(t, w.prove(t, receipt), "200 {")

	wantAll(t, w.outcomeAtProxy(inCluster), fmt.Sprintf(`use \"%s\"`, atProxy))
	wantAll(t, w.outcomeAtProxy(atProxy), "REPLY_STATUS_OK")

	for _, command := range []string{"receipt", "outcome"} {
		w.wants(t, exitUsage, fmt.Sprintf("use %q", inCluster), "--key", w.key, command, atProxy, fmt.Sprint(w.number))
		w.wants(t, exitOK, "", "--key", w.key, command, inCluster, fmt.Sprint(w.number))
	}
}

func TestARepeatNamesTheFirstWriteIfItsIDCannot(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		w := writeThroughProxy(t, "16")
		first := w.nameOfWrite(t, "--key="+w.key, "submit", "--client", "web/~1", "--idempotency-key", "m", "put m 1")
		_, number, _ := strings.Cut(first, " ")

		for _, id := range []string{"[]", "[78,1]"} {
			response := w.post(t, "/request", `{"data":"put m 1","idempotency_key":"m","id":`+id+`}`)
			wantAll(t, response, `"id":`+id, `request `+number+` of client \"web/~1\"`)
		}

		for range 2 {
			response := w.post(t, "/request", `{"data":"put n 1","idempotency_key":"n"}`)
			if strings.Contains(response, "warning") {
				t.Errorf("the id names the write, but there is a warning: %s", response)
			}
		}
	})
}

func TestRevokingOnesOwnKeyIsNotReportedAsNotExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 9")
		key := r.grantKey(t, "carol", "--rights", "submit")

		b := newTestbed("")
		b.want(t, exitOK, "--key", key, "-c", r.file, "revoke", "carol", "--json")
		if out := b.stdout.String(); strings.Contains(out, `"number"`) {
			t.Errorf("the command names a request that has no receipt: %s", out)
		}

		id := request.RevocationID(request.Key(sure(crypto.ParsePublicKey(keyFile(t, key)))), "carol")
		r.wants(t, exitUsage, "pbft audit", "receipt", id, "0")
		r.wants(t, exitUsage, "pbft audit", "outcome", id, "0")

		_, err := pbftv1.NewReceiptServiceClient(r.Conn(0)).GetReceipt(t.Context(), &pbftv1.GetReceiptRequest{Client: id})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("asking a replica for the receipt gives %v, want a refusal", err)
		}
	})
}

func TestAWriteThatTheApplicationRefusesNamesItsRequest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 9")
		key := "--key=" + r.grantKey(t, "bidder", "--rights", "submit")
		r.wants(t, exitOK, "OK", key, "put", "word", "green")
		r.want(t, exitOK, "space", "set", "closed/", "--write", "owner", "--quota", "1MiB")

		for _, command := range [][]string{
			{"add", "--min", "0", "--", "stock", "-5"}, {"add", "word", "1"}, {"put", "closed/a", "1"}, {"delete", "closed/a"},
		} {
			b := newTestbed("")
			b.want(t, exitApplication, append([]string{command[0], key, "--json", "-c", r.file}, command[1:]...)...)

			var name nameJSON
			if err := json.Unmarshal(b.stdout.Bytes(), &name); err != nil || name.Number == nil {
				t.Fatalf("%v does not name its request: %s (%v)", command, &b.stdout, err)
			}
			r.wants(t, exitOK, "signatures", key, "receipt", name.Client, fmt.Sprint(*name.Number))
		}
	})
}
