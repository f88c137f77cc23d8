//go:build !quick

package proxy

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

const usualRights = pbftclient.RightSubmit | pbftclient.RightRead

// A rekeyed is a proxy that can change its key.
type rekeyed struct {
	*running
	t    *testing.T
	file string
	way  testport.Route // way leads from the proxy to the replicas.
}

func readKey(file string) (keys.Signer, error) {
	key, _, err := keys.ReadSigner(file, nil)
	return key, err
}

// grantFile grants a name to the key in a file, which it creates if necessary.
func grantFile(t *testing.T, c *replicatest.Cluster, name, file string, rights pbftclient.Rights) {
	t.Helper()
	if _, err := os.Stat(file); err != nil {
		makeKey(t, file)
	}
	public, err := keys.ReadPublic(file)
	check(t, err)

	grant := pbftclient.Grant{Name: name, Key: [32]byte(public), IDs: 16, Rights: rights}
	r, err := c.AdminClient().Grant(t.Context(), grant)
	if err != nil {
		t.Fatalf("grant: %s, %v", r.Value, err)
	}
}

func makeKey(t *testing.T, file string) {
	_, err := keys.MakeClient(file, "web")
	check(t, err)
}

// withSuccession grants a key to the proxy. before runs before the proxy starts.
func withSuccession(t *testing.T, before func(p *rekeyed), test func(*testing.T, *rekeyed)) {
	p := &rekeyed{file: filepath.Join(t.TempDir(), "web.pem")}
	connect := func(t *testing.T, c *replicatest.Cluster, o *Options) {
		p.t = t
		p.running = &running{Cluster: c}
		grantFile(t, c, "web", p.file, usualRights)
		key, err := readKey(p.file)
		check(t, err)
		before(p)

		options := pbftclient.FromConfig(c.Config)
		p.way = testport.NewRoute(t, options.Replicas...)
		options.Replicas = p.way.Addrs()
		options.Signer = key
		options.ClientID = "web"
		Configure(&options)
		o.Succession = &door.Succession{File: p.file, Read: readKey, Options: options, Config: c.Config}
		o.Client, err = pbftclient.New(options)
		check(t, err)
		t.Cleanup(func() { o.Client.Close() })
	}

	runProxy(t, setUp{connect: connect}, func(t *testing.T, r *running) {
		p.running = r
		test(t, p)
	})
}

func (p *rekeyed) grant(name, file string, rights pbftclient.Rights) {
	p.t.Helper()
	grantFile(p.t, p.Cluster, name, file, rights)
}

// write makes a call, and returns its status and body.
func (p *rekeyed) write(op string, header ...string) (int, string) {
	response := p.send(p.t, "POST", "/request", `{"data":"`+op+`"}`, header...)
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// executions counts the operations in the log.
func (p *rekeyed) executions() map[string]int {
	p.want(p.t, "POST", "/request", `{"data":"the end"}`, "200 OK")

	counts := map[string]int{}
	for lines := json.NewDecoder(p.send(p.t, "GET", "/v1/follow/log", "").Body); counts["the end"] == 0; {
		var entry struct{ Op string }
		check(p.t, lines.Decode(&entry))
		counts[entry.Op]++
	}
	return counts
}

func TestAProxyMovesToItsNextKeyWithoutLosingOrRepeatingAWrite(t *testing.T) {
	withSuccession(t, func(*rekeyed) {}, func(t *testing.T, p *rekeyed) {
		// The new client must begin with the epoch that the old one knows.
		admin := p.AdminClient()
		plan, err := admin.PlanEdit(t.Context(), pbftclient.SetValues(config.Value{Name: "rules_version", Value: "8"}), false)
		check(t, err)
		_, err = admin.Apply(t.Context(), plan)
		check(t, err)
		check(t, admin.AwaitEpoch(t.Context(), 1))

		p.write("early", "Idempotency-Key", "early")
		feed := p.send(t, "GET", "/v1/follow/log", "")
		makeKey(t, p.file+keys.Next)
		testport.Spread(t, p.Config.Nodes, 20*time.Millisecond) // Writes are now in progress at every moment.

		// A caller without an idempotency key repeats a write only after a 503.
		const callers, writes = 8, 12
		var writing sync.WaitGroup
		for caller := range callers {
			writing.Go(func() {
				time.Sleep(time.Duration(caller) * 13 * time.Millisecond)
				for i := 0; i < writes && !t.Failed(); {
					op := fmt.Sprint(caller, "-", i)
					switch code, text := p.write(op, []string{"Idempotency-Key", op}[:caller%2*2]...); code {
					case http.StatusOK:
						i++
					case http.StatusServiceUnavailable:
						time.Sleep(50 * time.Millisecond)
					default:
						t.Errorf("%s got %d %s", op, code, text)
					}
				}
			})
		}
		time.Sleep(300 * time.Millisecond)
		p.grant("web", p.file+keys.Next, usualRights)
		writing.Wait()

		if text, _ := io.ReadAll(feed.Body); !strings.Contains(string(text), `"code":"UNAVAILABLE"`) {
			t.Errorf("the feed ended with %s", text)
		}
		if _, text := p.write("early", "Idempotency-Key", "early"); !strings.Contains(text, `"repeated":true`) {
			t.Errorf("the repeat of a write from before the change got %s", text)
		}
		executed := p.executions()
		for i := range callers * writes {
			if op := fmt.Sprint(i/writes, "-", i%writes); executed[op] != 1 {
				t.Errorf("%s was executed %d times", op, executed[op])
			}
		}
	})
}

func TestWithoutAKeyForItsNameAProxyAddressesItsOperatorAndKeepsLooking(t *testing.T) {
	withSuccession(t, func(*rekeyed) {}, func(t *testing.T, p *rekeyed) {
		wantAll := func(texts ...string) {
			t.Helper()
			p.want(t, "POST", "/request", `{"data":"a"}`, texts...)
			p.want(t, "POST", "/request", `{"data":"a","id":[7,1]}`, texts...)
			p.want(t, "POST", "/request", `{"data":"a","idempotency_key":"k"}`, texts...)
			p.want(t, "POST", "/v1/read", `{"op":"YQ=="}`, texts...)
			for _, path := range []string{"/v1/follow/log", "/v1/log", "/v1/clients/7", "/v1/clients/7/outcomes/1"} {
				p.want(t, "GET", path, "", texts...)
			}
			p.want(t, "GET", "/readyz", "", "503", texts[1])
		}

		// This key may read about every name, including the proxy's.
		p.grant("other", p.file+keys.Next, usualRights)
		elsewhere := filepath.Join(t.TempDir(), "web.pem")
		p.grant("web", elsewhere, usualRights)
		wantAll("503", "looking for another")
		if _, text := p.write("a", "Idempotency-Key", "k"); strings.Contains(text, "not sent") {
			t.Errorf("what may be the repeat of an interrupted write got %s", text)
		}
		time.Sleep(8 * time.Second)
		wantAll("503", "looking for another")

		time.Sleep(2 * time.Second)
		wantAll("401", "operator must")
		time.Sleep(time.Minute)
		wantAll("401", "operator must")
		if _, text := p.write("a"); strings.Contains(text, "sign ") {
			t.Errorf("a caller is told to sign: %s", text)
		}

		check(t, os.Rename(elsewhere, p.file))
		time.Sleep(2 * time.Second)
		p.want(t, "GET", "/readyz", "", "200 OK")
		if n := p.executions()["a"]; n != 0 {
			t.Errorf("%d refused writes were executed", n)
		}
	})
}

func TestAProxyThatStartsAfterTheChangeFindsItsNextKey(t *testing.T) {
	replace := func(p *rekeyed) { p.grant("web", p.file+keys.Next, pbftclient.RightRead) }
	withSuccession(t, replace, func(t *testing.T, p *rekeyed) {
		p.want(t, "GET", "/v1/log", "", "200 OK")

		// A missing right is no reason to wait for another key.
		p.want(t, "POST", "/request", `{"data":"a"}`, "401", "submit right is missing")
		p.want(t, "GET", "/readyz", "", "200 OK")
	})
}

// writeAndLoseTheKey makes a write that is executed, but whose replies are lost before the cluster takes the proxy's
// key away in favour of the one in a file.
func (p *rekeyed) writeAndLoseTheKey(next string) (code int, text string) {
	p.write("early")
	testport.Spread(p.t, p.Config.Nodes, 50*time.Millisecond)

	var calling sync.WaitGroup
	calling.Go(func() { code, text = p.write("pay") })
	time.Sleep(20 * time.Millisecond)
	p.way.Each((*testport.Forwarder).Drop)

	time.Sleep(500 * time.Millisecond)
	p.grant("web", next, usualRights)
	p.way.Each((*testport.Forwarder).Reset)
	p.way.Each((*testport.Forwarder).Mend)

	calling.Wait()
	return code, text
}

func TestAWriteThatWasExecutedJustBeforeTheChangeIsNotRepeated(t *testing.T) {
	withSuccession(t, func(*rekeyed) {}, func(t *testing.T, p *rekeyed) {
		code, text := p.writeAndLoseTheKey(p.file + keys.Next)
		if n := p.executions()["pay"]; code != http.StatusOK || n != 1 {
			t.Errorf("the write was executed %d times, and its caller got %d %s", n, code, text)
		}
	})
}

func TestAWriteThatMayHaveBeenExecutedIsNotDeniedWhenTheKeyIsLost(t *testing.T) {
	withSuccession(t, func(*rekeyed) {}, func(t *testing.T, p *rekeyed) {
		if code, text := p.writeAndLoseTheKey(p.file + ".elsewhere"); code != http.StatusFailedDependency {
			t.Errorf("got %d %s, want 424", code, text)
		}
	})
}
