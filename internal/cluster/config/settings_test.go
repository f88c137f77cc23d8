package config

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// TestEveryAgreedKeyIsASetting guards against a key that the digest would not cover.
func TestEveryAgreedKeyIsASetting(t *testing.T) {
	c := defaults()
	c.RulesVersion, c.AppVersion, c.AdminQuorum = 1, 1, 2 // Agreed omits these keys while they have their defaults.
	c.IdempotencyRetention, c.IdempotencyMemory = time.Hour, 1<<20
	c.OwnSpaces = 1 << 20
	c.Nodes, c.Organisations = make([]Node, 1), "north=0"
	for _, k := range keysOf(c) {
		if covered := slices.Contains(c.Agreed(), Value{k.name, k.kind.text()}); covered != k.agreed {
			t.Errorf("%s: agreed is %v in the table of keys, but %v in package rules", k.name, k.agreed, covered)
		}
	}
}

// TestTheRulesAcceptWhatAFileMayContain fails if the range of a key is widened without a new version of the rules. A
// cluster could start from such a file, but could never change its members.
func TestTheRulesAcceptWhatAFileMayContain(t *testing.T) {
	for _, k := range keysOf(&Config{}) {
		var bounds []int64
		switch kind := k.kind.(type) {
		case integer:
			bounds = []int64{kind.low, kind.high}
		case size:
			bounds = []int64{kind.low, kind.high}
		}
		for _, bound := range bounds {
			line := k.name + ": " + strconv.FormatInt(bound, 10)
			c, err := Parse("f", []byte("nodes: [{host: localhost, port: 1}]\n"+line))
			if err != nil {
				continue // The bound conflicts with the defaults of other keys.
			}
			if _, err := rules.Read(c.ClusterID, EncodeValues(c.Shared())); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}
