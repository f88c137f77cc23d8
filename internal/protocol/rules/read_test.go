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
	s := validSettings()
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

// validSettings returns valid settings, except that they have no replicas.
func validSettings() *Settings {
	return &Settings{
		StateMachine: "log", ClientAuth: noAuth, CheckpointInterval: 128, WindowCheckpoints: 4,
		MaxBatch: 8192, MaxBatchBytes: mib, WindowBytes: 256 * mib, ClientWindow: 1024,
		ReplyBytes: 64 * kib, MaxCachedResult: 4 * kib, MaxClients: 10000, MaxStateBytes: gib,
	}
}

func TestEveryVersionReadsBackWhatWasWritten(t *testing.T) {
	for version := range uint64(Latest + 1) {
		want := validSettings()
		want.Versions.Rules, want.Epoch, want.Nodes = version, 7, []Node{{Host: "h", Port: 1, PeerPort: 2}}
		if got, err := Read(crypto.ClusterID{1}, want.encode()); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("version %d read %+v (error %v), want %+v", version, got, err, want)
		}
	}
}
