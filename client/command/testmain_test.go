//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/pbft-go/pbft/client/internal/supervisor"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestMain(m *testing.M) {
	supervisor.TakeOver()
	if filepath.Base(os.Args[0]) == "pbft" {
		os.Exit(Main(cli.As("pbft", "cmd/pbft", "cmd/pbftd")))
	}

	longtest.CheapenDisks()
	debug.SetGCPercent(400) // The clusters allocate a lot, but retain little.
	m.Run()
}
