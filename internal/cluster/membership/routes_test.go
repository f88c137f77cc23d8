package membership

import (
	"slices"
	"testing"
)

func TestRoutesKeepOnlyThePartysOwnAddresses(t *testing.T) {
	at := func(addr, key string) Replica { return Replica{Addr: addr, Key: key} }
	for _, c := range []struct {
		name     string
		file     Replica
		recorded []Replica // oldest first
		want     []string
	}{
		{"the file is current", at("a", "k1"), []Replica{at("a", "k1")}, []string{"a"}},
		{"a tunnel", at("tunnel", "k1"), []Replica{at("a", "k1")}, []string{"tunnel", "a"}},
		{"a tunnel to a host with a new key", at("tunnel", "k1"), []Replica{at("a", "k1"), at("a", "k2")},
			[]string{"tunnel", "a"}},
		{"a tunnel to a host that was replaced", at("tunnel", "k1"), []Replica{at("a", "k1"), at("b", "k2")}, []string{"b"}},
		{"the replica has moved", at("a", "k1"), []Replica{at("a", "k1"), at("b", "k1")}, []string{"b"}},
		{"the file is newer than what is known", at("b", "k2"), []Replica{at("a", "k1")}, []string{"a"}},
	} {
		cluster := &Cluster{
			file: []Replica{c.file}, current: c.recorded[len(c.recorded)-1:], recorded: [][]Replica{c.recorded},
		}
		var got []string
		for _, r := range cluster.Routes(0) {
			got = append(got, r.Addr)
			if r.Key != cluster.current[0].Key {
				t.Errorf("%s: a route has the key %s, want the current one", c.name, r.Key)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the routes are %v, want %v", c.name, got, c.want)
		}
	}
}
