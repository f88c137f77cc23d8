//go:build !quick

package command

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/internal/offline"
)

func TestSealDoesNotSendASurvivorToTheOtherHistory(t *testing.T) {
	var out strings.Builder
	(&program{stderr: &out}).reportSeal(&offline.Sealed{Executed: 7, Lacks: 633})
	if got := out.String(); !strings.Contains(got, "lacks 633 later") || !strings.Contains(got, "two histories") {
		t.Errorf("got %q, want a warning that names the exception", got)
	}
}
