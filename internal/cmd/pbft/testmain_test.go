package pbft

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testdisk"
)

func TestMain(m *testing.M) {
	testdisk.Cheapen()
	m.Run()
}
