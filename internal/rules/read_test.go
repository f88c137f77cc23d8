package rules

import (
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func encode(values []Value) []byte {
	b := crypto.AppendU32(nil, uint32(len(values)))
	for _, v := range values {
		b = crypto.AppendString(crypto.AppendString(b, v.Name), v.Value)
	}
	return b
}

// FuzzRead checks that no settings cause a panic, and that accepted ones can be written
// and read again.
func FuzzRead(f *testing.F) {
	s := defaults()
	for _, host := range []string{"localhost", "fe80::1%eth0", " two\nlines", "\xff"} {
		s.Nodes = []Node{{Host: host, Port: 1, PeerPort: 2}}
		for _, s.Versions = range []Versions{{}, {Rules: 1, App: 2}} {
			f.Add(encode(append(s.Agreed(), s.Addresses()...)))
		}
	}
	f.Fuzz(func(t *testing.T, settings []byte) {
		cluster := crypto.ClusterID{1}
		s, err := Read(cluster, settings)
		if err != nil {
			return
		}
		again, err := Read(cluster, encode(append(s.Agreed(), s.Addresses()...)))
		if err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%+v was read back as %+v, %v", s, again, err)
		}
	})
}
