package consensus

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
)

// The tests of section 7.2 enforce the deadlines themselves, and the client's TestNoHintStallsTheClient enforces the
// time after which a request reaches the backups.
func TestTheRecommendedTTLsOutlastTheDeadlinesOfAPrimary(t *testing.T) {
	defaults, err := config.Parse("", []byte("nodes: [{host: 127.0.0.1, port: 1000}]"))
	if err != nil {
		t.Fatal(err)
	}
	page, _ := os.ReadFile("../../../docs/etcd.md")
	_, advice, _ := strings.Cut(strings.Join(strings.Fields(string(page)), " "), "survive that, choose at least ")
	var quiet, busy time.Duration
	_, err = fmt.Sscanf(advice, "%d seconds for a proxy whose key sends little else, and %d", &quiet, &busy)
	if err != nil {
		t.Fatalf("cannot find the advice in docs/etcd.md: %v", err)
	}
	const falseTimestamp = 250 * time.Millisecond
	latestRetry := 8 * defaults.ClientRetry
	for _, c := range [][2]time.Duration{{quiet, fairFactor}, {busy, fairFactor + maxExcuses*(fairFactor-1)}} {
		ttl, delay := c[0]*time.Second, latestRetry+c[1]*defaults.ViewChangeTimeout+falseTimestamp
		if ttl/3+delay >= ttl {
			t.Errorf("a primary can delay a keep-alive by %v, which ends a lease of %v", delay, ttl)
		}
	}
}
