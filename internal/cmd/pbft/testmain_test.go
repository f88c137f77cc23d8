//go:build !quick

package pbft

import (
	"runtime/debug"
	"testing"

	"github.com/pbft-go/pbft/internal/cmd/supervisor"
	"github.com/pbft-go/pbft/internal/testing/testdisk"
)

func TestMain(m *testing.M) {
	supervisor.TakeOver()
	testdisk.Cheapen()
	debug.SetGCPercent(400) // The clusters allocate a lot, but retain little.
	m.Run()
}
