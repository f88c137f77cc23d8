package replica_test

import (
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// TestConfigAgreesWithTheCore checks that the constants in the configuration's digest equal those that the core and the
// codecs use.
func TestConfigAgreesWithTheCore(t *testing.T) {
	c, err := config.Parse("test", []byte("nodes: [{host: localhost, port: 1}]"))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"fresh_digests": strconv.Itoa(protocol.M), "max_group": strconv.Itoa(request.MaxGroup),
		"max_group_bytes": strconv.Itoa(request.MaxGroupBytes>>10) + " KiB",
	}
	for _, v := range c.Agreed() {
		if n, ok := want[v.Name]; ok {
			if v.Value != n {
				t.Errorf("%s is %s in the configuration, but %s in the code", v.Name, v.Value, n)
			}
			delete(want, v.Name)
		}
	}
	for name := range want {
		t.Errorf("%s is not an agreed value", name)
	}
}
