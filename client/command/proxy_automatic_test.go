//go:build !quick

package command

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A poster posts a body to /request, and returns the status and the response.
type poster func(body string) string

// grantKey creates a key for a name, and returns its file.
func (r *running) grantKey(t *testing.T, name string, flags ...string) string {
	file := t.TempDir() + "/key.pem"
	r.want(t, exitOK, append([]string{"grant", name, "--key-file", file}, flags...)...)
	return file
}

func (r *running) proxyPoster(t *testing.T, key string) poster {
	client := &http.Client{Transport: testport.Transport()}
	url := "http://" + r.serveProxy(t, key) + "/request"
	return func(body string) string { return post(t, client, url, body) }
}

// retryIn returns the body that a response with the given status tells its caller to post.
func retryIn(t *testing.T, status, response string) string {
	t.Helper()
	var failure struct{ Retry json.RawMessage }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(response, status)), &failure); err != nil || failure.Retry == nil {
		t.Fatalf("got %s, want %s with a body to retry", response, status)
	}
	return string(failure.Retry)
}

const unnumberedDeposit = `{"data":"deposit"}`

func TestProxiesWithOneNameNumberMoreCallersThanTheWindowHolds(t *testing.T) {
	longtest.Slow(t)
	for name, c := range map[string]struct {
		ids, rules string
		claimed    int
	}{
		"an id each":       {ids: "16", rules: "4", claimed: 2},
		"one id to spare":  {ids: "3", rules: "4", claimed: 1},
		"no id to spare":   {ids: "1", rules: "4", claimed: 0},
		"the oldest rules": {ids: "16", rules: "0", claimed: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				r := startSigned(t, "client_window: 64", "rules_version: "+c.rules)
				key := r.grantKey(t, "web", "--ids", c.ids, "--rights", "submit")
				proxies := []poster{r.proxyPoster(t, key), r.proxyPoster(t, key)}

				const callers = 140
				var calls sync.WaitGroup
				for i := range callers {
					calls.Go(func() { wantAll(t, proxies[i%2](unnumberedDeposit), "200 {") })
				}
				calls.Wait()

				r.wantDeposits(t, callers)
				if ids := r.want(t, exitOK, "--key", key, "ids"); strings.Count(ids, "web/") != c.claimed {
					t.Errorf("the proxies should have used %d new ids:\n%s", c.claimed, ids)
				}
			})
		})
	}
}

func TestAWriteThatTimedOutCanBeRetriedAtAnyProxyWithTheSameName(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 4", "durability: disk")
		key := r.grantKey(t, "web")
		first := r.proxyPoster(t, key)
		sibling := r.proxyPoster(t, key)
		stranger := r.proxyPoster(t, r.grantKey(t, "other"))
		wantAll(t, first(`{"data":"begin"}`), "200 {")

		r.StopReplica(2)
		r.StopReplica(3)
		retry := retryIn(t, "424", first(unnumberedDeposit))
		if again := retryIn(t, "504", first(retry)); again != retry {
			t.Errorf("the second timeout advises %s, want %s", again, retry)
		}
		wantAll(t, sibling(unnumberedDeposit), "503 {", "was not sent")

		r.Restart(2)
		r.Restart(3)
		r.want(t, exitOK, "submit", "--timeout=5m", "the cluster is back")
		wantAll(t, sibling(retry), "200 {")
		wantAll(t, stranger(retry), "400 {", "same name")

		// Even if somebody closes the proxy's numbers, both the retry and new writes work.
		var sent struct{ ID [2]uint64 }
		if err := json.Unmarshal([]byte(retry), &sent); err != nil {
			t.Fatal(err)
		}
		wantAll(t, sibling(fmt.Sprintf(`{"id":[%d,5000],"data":"leap"}`, sent.ID[0])), "200 {")
		wantAll(t, sibling(retry), "200 {")
		wantAll(t, first(unnumberedDeposit), "200 {")
		r.wantDeposits(t, 2)
	})
}

func TestAProxyAcceptsARequestWithAReplyURLUnlessItForeseesAFailure(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 4", "allow_reply_hosts: [127.0.0.1]")
		ask := r.proxyPoster(t, r.grantKey(t, "web", "--ids", "2"))
		reader := r.proxyPoster(t, r.grantKey(t, "reader", "--rights", "query"))
		body := func(id string) string {
			return fmt.Sprintf(`{"id":[%s],"data":"deposit","client_url":"http://%s/reply"}`, id, testport.Listen(t).Addr())
		}

		wantAll(t, ask(`{"id":[1,0],"data":"another"}`), "200 {")
		wantAll(t, ask(body("1,0")), "409 {")
		wantAll(t, ask(body("2,0")), "401 {", "--ids")
		wantAll(t, reader(body("1,0")), "401 {", "submit")

		r.StopReplica(2)
		r.StopReplica(3)
		began := time.Now()
		wantAll(t, ask(body("1,1")), "200 {", "ACCEPTED")
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the call took %v, but must not wait for the execution", took)
		}
	})
}
