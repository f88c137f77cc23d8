package replica_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"iter"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// rentDue is the time of the timer "rent". The timer "call" is due a second later, and the cancelled timer "dentist"
// was due a second earlier.
var rentDue = time.Unix(1798330200, 0)

var timersSample = foundedSample{
	archive: "0.3-timers.tgz", app: reminderApp{}, resume: rentDue.Add(-10 * time.Second),
}

func TestAReleasedClusterWithTimersGoesOn(t *testing.T) {
	longtest.Slow(t)
	timersSample.run(t, func(c *foundedCluster) {
		c.checkDescriptions()
		c.start()
		c.checkToken()
		c.checkReceipt()
		bob := c.enactProposal()
		c.checkLog(bob)
		c.expectReminders(bob, "tea fired, dentist cancelled, rent pending, call pending")

		next, stop := iter.Pull2(bob.FollowEvents(c.ctx, pbftclient.Position{}))
		defer stop()
		nextEvent := func() feedLine {
			e, err, _ := next()
			c.must(err)
			return feedLine{Position: e.Position.String(), Time: e.Time.UTC(), Topic: e.Topic, Data: e.Data}
		}
		c.expectFeed("events.json", nextEvent)
		for i, name := range []string{"rent", "call"} {
			due := rentDue.Add(time.Duration(i) * time.Second)
			if e := nextEvent(); e.Topic != "fired" || string(e.Data) != name || e.Time.Before(due) {
				c.t.Errorf("got the event %s %s at %v, want the timer %s to fire at %v", e.Topic, e.Data, e.Time, name, due)
			}
		}
		c.expectReminders(bob, "tea fired, dentist cancelled, rent fired, call fired")
	})
}

func TestAReleasedBackupWithTimersIsRestored(t *testing.T) {
	longtest.Slow(t)
	timersSample.run(t, func(c *foundedCluster) {
		c.restore()
		bob := c.enactProposal()
		c.expectReminders(bob, "tea fired, dentist cancelled, rent pending, call pending")
		time.Sleep(time.Until(rentDue) + 2*time.Second)
		c.expectReminders(bob, "tea fired, dentist cancelled, rent fired, call fired")
	})
}

func (c *foundedCluster) expectReminders(client *pbftclient.Client, want string) {
	c.t.Helper()
	var all []string
	for _, name := range []string{"tea", "dentist", "rent", "call"} {
		result, err := client.Read(c.ctx, []byte("get "+name))
		c.must(err)
		all = append(all, name+" "+string(result.Value))
	}
	if got := strings.Join(all, ", "); got != want {
		c.t.Errorf("the reminders are %q, want %q", got, want)
	}
}

// checkDescriptions checks that the founders' descriptions still yield the cluster that the release assembled.
func (c *foundedCluster) checkDescriptions() {
	var all []*founding.Description
	for i := range 4 {
		name := fmt.Sprintf("descriptions/%d.txt", i)
		found, err := founding.Read(name, c.read(name))
		c.must(err)
		all = append(all, found...)
	}
	// A later release would choose its own newest rules.
	settings := map[string]string{"state_machine": "reminders", "ckpt_interval": "4", "rules_version": "2"}
	assembled, err := founding.Assemble(all, settings)
	c.must(err)
	if !bytes.Equal(assembled.Certificates, c.read("cluster.crt")) {
		c.t.Error("the descriptions yield other certificates than they did in the release")
	}
	for _, cfg := range []*config.Config{assembled.Config, c.load("pbft.yaml")} {
		fingerprint, err := founding.Fingerprint(cfg)
		c.must(err)
		if want := string(c.read("fingerprint.txt")); !strings.Contains(want, "Fingerprint: "+fingerprint) {
			c.t.Errorf("the fingerprint is %s, but the release printed:\n%s", fingerprint, want)
		}
	}
}

// checkToken calls replica 0 as curl would, with the release's cluster.crt and alice's token.
func (c *foundedCluster) checkToken() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.read("cluster.crt"))
	dial := testhook.Dialer()
	transport := &http.Transport{
		DialContext:     func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) },
		TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
	}
	token := "Bearer " + strings.TrimSpace(string(c.read("token.txt")))
	for authorization, want := range map[string]int{token: http.StatusOK, "": http.StatusUnauthorized} {
		request, err := http.NewRequestWithContext(c.ctx, http.MethodGet, "https://"+c.cfg.Nodes[0].Addr()+"/v1/status", nil)
		c.must(err)
		request.Header.Set("Authorization", authorization)
		response, err := transport.RoundTrip(request)
		c.must(err)
		c.must(response.Body.Close())
		if response.StatusCode != want {
			c.t.Errorf("with the authorization %q, the status is %s, want %d", authorization, response.Status, want)
		}
	}
}
