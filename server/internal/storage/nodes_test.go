package storage

import (
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
)

func TestAClusterKeepsItsIDWhileMoreThanFAddressesAreUnchanged(t *testing.T) {
	four := func(hosts, ports, more string) *config.Config {
		t.Helper()
		text := "nodes:\n"
		for i := range 4 {
			text += "- {host: " + hosts + ", port: 300" + ports[2*i:2*i+2] + "}\n"
		}
		c, err := config.Parse("f", []byte(text+more))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	old := four("localhost", "00010203", "")
	dir := t.TempDir()
	id := Identity{Cluster: old.ClusterID, Agreed: old.Agreed()}
	if _, err := claim(dir, &id); err != nil {
		t.Fatal(err)
	}
	moved := four("localhost", "00010213", "")
	if id, err := SameCluster(dir, moved); err != nil || id != moved.ClusterID {
		t.Errorf("without recorded addresses: got cluster %s and error %v, want the configuration's ID", id, err)
	}
	if err := recordNodes(dir, old.Nodes); err != nil {
		t.Fatal(err)
	}
	named := "cluster_id: " + crypto.Digest{31: 9}.Hex() + "\n"
	for _, tt := range []struct {
		name string
		c    *config.Config
		same bool
	}{
		{"nothing changed", old, true},
		{"one port", moved, true},
		{"two ports", four("localhost", "00011213", ""), true},
		{"127.0.0.1 for localhost", four("127.0.0.1", "00010203", ""), true},
		{"three ports", four("localhost", "00111213", ""), false},
		{"replicas in another order", four("localhost", "01020300", ""), false},
		{"another host", four("db1", "00010203", ""), false},
		{"the file names another cluster", four("localhost", "00010203", named), false},
	} {
		want := tt.c.ClusterID
		if tt.same {
			want = old.ClusterID
		}
		if id, err := SameCluster(dir, tt.c); err != nil || id != want {
			t.Errorf("%s: got cluster %s and error %v, want %s", tt.name, id, err, want)
		}
	}
}
