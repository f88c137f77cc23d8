package pbft

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testdisk"
)

func TestMain(m *testing.M) {
	testdisk.Cheapen()
	m.Run()
}
