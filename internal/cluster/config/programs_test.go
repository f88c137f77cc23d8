package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestProgramsNeedSignedClientsAndSmallBatches(t *testing.T) {
	key := func(i int) string {
		return crypto.FormatPublicKey(crypto.DevelopmentSigner(crypto.ClusterID{}, i).Public())
	}
	base := "state_machine: program\nnodes: [{host: h, port: 30000, key: " + key(0) + "}]\n"
	signed := "client_auth: signature\nadmins: [" + key(1) + "]\n"

	for text, want := range map[string]string{
		signed + "rules_version: 5":                 "max_batch is 256",
		signed + "rules_version: 5\nmax_batch: 257": "max_batch must be 256 while state_machine is program",
		"rules_version: 5":                          "client_auth must be signature while state_machine is program",

		// This is somebody's own application from before the name was taken.
		"rules_version: 4": "max_batch is 8192",
	} {
		c, err := Parse("", []byte(base+text))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint("max_batch is ", c.MaxBatch)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
