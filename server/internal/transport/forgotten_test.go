package transport

import (
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAForgottenConnectionIsReplaced(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		nodes := cluster(t, 2)
		for range 3 {
			time.Sleep(5 * time.Second)
			testport.Forget(t, nodes[0].addr)
			began := time.Now()
			<-nodes[0].ups
			<-nodes[1].ups

			nodes[1].Send(0, &message.FetchCertificate{})
			nodes[0].next(t, new([]message.Message), 1)
			if took := time.Since(began); took > 4*time.Second {
				t.Errorf("the link was restored after %s", took)
			}
		}
		if log := nodes[1].log.String(); !strings.Contains(log, "firewall") {
			t.Errorf("the log does not name the cause:\n%s", log)
		}
	})
}

func TestAnIdleOrSlowLinkIsKept(t *testing.T) {
	for name, link := range map[string]testport.Link{
		"idle": {}, "distant": {Delay: 600 * time.Millisecond}, "congested": {Delay: 2 * time.Second},
		"thin": {BytesPerSecond: 40},
	} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				nodes := cluster(t, 2)
				testport.Shape(t, nodes[0].addr, link)
				time.Sleep(time.Minute)
				if len(nodes[0].downs)+len(nodes[1].downs) > 0 {
					t.Errorf("the link went down:\n%s", nodes[1].log)
				}
				if opened := testport.TrafficOf(t, nodes[0].addr).Connections; name == "idle" && opened > 1 {
					t.Errorf("%d connections were opened", opened)
				}
			})
		})
	}
}
