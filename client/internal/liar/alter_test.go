//go:build !quick

package liar

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestNoLieLeadsToAnAddressOutsideTheCluster(t *testing.T) {
	l := New(Options{Seed: 1})
	l.port = "2000"
	allowed := map[string][]string{"host": {host}, "port": {"2000", "2002"}, "peer_port": {"2000", "2001", "2003"}}

	truth := &pbftv1.Configuration{Values: []*pbftv1.ConfigValue{{Name: "client_window", Value: "1024"}}}
	for i := range 2 {
		add := func(name string, value any) {
			v := &pbftv1.ConfigValue{Name: fmt.Sprintf("nodes[%d].%s", i, name), Value: fmt.Sprint(value)}
			truth.Values = append(truth.Values, v)
		}
		add("host", host)
		add("port", 2000+2*i)
		add("peer_port", 2001+2*i)
	}
	l.overhear(truth)

	for range 2000 {
		lie := l.falsify(truth).(*pbftv1.Configuration)
		parts := map[string]map[string]bool{}
		for _, v := range lie.GetValues() {
			node, part, ofNode := strings.Cut(v.GetName(), "].")
			if ofNode && parts[node] == nil {
				parts[node] = map[string]bool{}
			}
			if allowed[part] == nil {
				continue
			}

			parts[node][part] = true
			if !slices.Contains(allowed[part], v.GetValue()) {
				t.Fatalf("the liar has made up the address %v", v)
			}
		}

		for node, has := range parts { //maporder: each for itself
			if len(has) < len(allowed) {
				t.Fatalf("%s] has only %v, so a client might dial a default", node, has)
			}
		}
	}
}
