//go:build !quick

package command

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// nameOfWrite runs a command with --json, and returns the client and the number that it prints.
func (r *running) nameOfWrite(t *testing.T, key string, command ...string) string {
	t.Helper()
	b := newTestbed("")
	b.want(t, exitOK, append(command, key, "--json", "-c", r.file)...)

	var name nameJSON
	if err := json.Unmarshal(b.stdout.Bytes(), &name); err != nil || name.Number == nil {
		t.Fatalf("%v does not name its request: %s (%v)", command, &b.stdout, err)
	}
	return fmt.Sprint(name.Client, " ", *name.Number)
}

func TestEveryCommandThatWritesNamesItsRequest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 9")
		bidder := "--key=" + r.grantKey(t, "bidder", "--rights", "submit")
		admin := "--key=" + filepath.Join(filepath.Dir(r.file), "admin.pem")
		proves := func(want, key string, command ...string) {
			t.Helper()
			wantVerdict(t, r.datedOf(t, key, r.nameOfWrite(t, key, command...)), r.file, exitOK, want)
		}

		proves("put bid 5", bidder, "put", "bid", "5")
		proves("put bid 6", admin, "put", "bid", "6")
		proves(`"key":"bids"`, bidder, "add", "bids", "1")
		proves("operation: delete bid", bidder, "delete", "bid")
		proves("put once 1", bidder, "put", "once", "1", "--idempotency-key", "k", "--client", "bidder/a")
		proves("client: bidder/a", bidder, "put", "once", "1", "--idempotency-key", "k", "--client", "bidder/b")
		r.wants(t, exitOK, "\nresult: ", bidder, "outcome", r.nameOfWrite(t, bidder, "retention", "bidder", "1m"))
		proves("kind: a change of", admin, "grant", "carol", keyFile(t, filepath.Join(t.TempDir(), "carol.pem")))
		if out := r.want(t, exitOK, "revoke", "carol", "--dry-run", "--json"); strings.Contains(out, `"number"`) {
			t.Errorf("a dry run names a request: %s", out)
		}
		proves("kind: a change of", admin, "revoke", "carol")

		r = startSigned(t, "state_machine: etcd")
		admin = "--key=" + filepath.Join(filepath.Dir(r.file), "admin.pem")
		proves("client: admin", admin, "put", "bid", "5")
		proves("client: admin", admin, "bump-revision", "100")
	})
}

func TestNoRouteSaysThatAProxysWriteWasNotExecuted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ ids, form string }{
		"a proxy with an id of its own": {ids: "16", form: "write NAME/"},
		"a proxy that shares its name":  {ids: "1", form: "use the name as the client id"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				w := writeThroughProxy(t, c.ids)
				w.askTheProxy(t)
				w.askTheReplicas(t, w.given, c.form)
				if w.inCluster == "web" {
					w.askTheReplicas(t, "web/"+w.given, `use the client id "web"`)
				}
			})
		})
	}
}

// A proxiedWrite is a write for which a proxy has chosen the client id.
type proxiedWrite struct {
	*running
	proxy, key       string
	given, inCluster string
	number           uint64
}

func writeThroughProxy(t *testing.T, ids string) proxiedWrite {
	t.Helper()
	w := proxiedWrite{running: startSigned(t, "state_machine: kv", "rules_version: 9")}
	w.key = w.grantKey(t, "web", "--rights", "submit", "--ids", ids)
	w.proxy = "http://" + w.serveProxy(t, w.key)

	response := w.post(t, "/request", `{"data":"put bid 5"}`)
	id := regexp.MustCompile(`"id":\[(\d+),(\d+)`).FindStringSubmatch(response)
	w.given = id[1]
	w.inCluster = request.InCluster("web", w.given)
	w.number = sure(strconv.ParseUint(id[2], 10, 64))
	return w
}

// questions returns the questions of Prove that ask about the write under a client id.
func (w proxiedWrite) questions(client string) (receipt, dated, outcome *pbftv1.ProveRequest) {
	receipt = question(pbftv1.Subject_SUBJECT_RECEIPT, client)
	receipt.Number = w.number
	dated = question(pbftv1.Subject_SUBJECT_DATED_RECEIPT, client)
	dated.Number = w.number
	op := signedanswer.OutcomeQuery{Client: client, Number: w.number}.Op()
	return receipt, dated, question(pbftv1.Subject_SUBJECT_OUTCOME, string(op))
}

func (w proxiedWrite) askTheProxy(t *testing.T) {
	t.Helper()
	wantExecuted := func(id string) {
		op := url.QueryEscape(base64.StdEncoding.EncodeToString([]byte("put bid 5")))
		wantAll(t, w.get(fmt.Sprint("/v1/clients/", url.PathEscape(id), "/outcomes/", w.number, "?op=", op)),
			"REPLY_STATUS_OK")
	}

	for _, id := range []string{w.given, w.inCluster} {
		receipt, dated, _ := w.questions(id)
		for _, q := range []*pbftv1.ProveRequest{receipt, dated} {
			wantVerdict(t, strings.TrimPrefix(w.prove(t, q), "200 "), w.file, exitOK, "client: "+w.inCluster+"\n", "put bid 5")
		}
		wantVerdict(t, w.datedOf(t, "--key", w.key, id, fmt.Sprint(w.number)), w.file, exitOK, "put bid 5")
		w.wants(t, exitOK, "result: OK", "--key", w.key, "outcome", id, fmt.Sprint(w.number))
	}
	wantExecuted(w.given)
	if w.inCluster != "web" { // At the proxy, that is an id which any caller may choose.
		wantExecuted(w.inCluster)
	}

	withToken, _, outcome := w.questions(w.given)
	withToken.Token = "signed by the caller"
	for _, q := range []*pbftv1.ProveRequest{withToken, outcome} {
		wantAll(t, w.prove(t, q), "400 {", fmt.Sprintf(`use \"%s\"`, w.inCluster))
	}

	foreign, _, _ := w.questions(request.ProxyStem("shop") + "0")
	wantAll(t, w.prove(t, foreign), "400 {", "write NAME/")
}

// askTheReplicas expects every route to refuse an id, and to name the form that works.
func (w proxiedWrite) askTheReplicas(t *testing.T, id, form string) {
	t.Helper()
	refused := func(_ any, err error) {
		t.Helper()
		_, byGoClient := errors.AsType[*pbftclient.RefusedError](err)
		if (status.Code(err) != codes.InvalidArgument && !byGoClient) || !strings.Contains(err.Error(), form) {
			t.Errorf("asking about %s gives %v, want a refusal that says %q", id, err, form)
		}
	}

	ctx := t.Context()
	conn := w.Conn(0)
	receipt, dated, outcome := w.questions(id)
	for _, q := range []*pbftv1.ProveRequest{receipt, dated, outcome} {
		refused(pbftv1.NewClusterServiceClient(conn).Prove(ctx, q))
	}
	refused(pbftv1.NewReceiptServiceClient(conn).GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: id, Number: w.number}))
	refused(pbftv1.NewClientServiceClient(conn).GetOutcome(ctx, &pbftv1.GetOutcomeRequest{Client: id, Number: w.number}))
	refused(pbftv1.NewClientServiceClient(conn).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: id}))

	s := sure(w.AdminClient().Session(id))
	refused(s.Outcome(ctx, w.number))
	refused(s.Receipt(ctx, w.number))

	w.wants(t, exitUsage, form, "receipt", id, fmt.Sprint(w.number))
	w.wants(t, exitUsage, form, "outcome", id, fmt.Sprint(w.number))
}
