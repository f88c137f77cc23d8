//go:build !quick

package command

import (
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestWriteMarksADurableClusterAsExisting(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"disk", "memory"} {
		testport.Simulate(t, func(t *testing.T) {
			r := startSigned(t, "durability: "+durability, "ckpt_interval: 4")
			check := func(want bool) {
				t.Helper()
				text, err := os.ReadFile(r.file)
				if got := strings.Contains(string(text), "cluster_state: existing"); err != nil || got != want {
					t.Errorf("durability %s: marked as existing is %t (%v), want %t", durability, got, err, want)
				}
			}
			r.want(t, exitOK, "member", "set", "max_clients=20000")
			check(false)
			r.want(t, exitOK, "member", "list", "--write")
			check(durability == "disk")
		})
	}
}
