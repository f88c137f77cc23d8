package apps

import (
	"testing"

	etcd "github.com/pbft-go/pbft/internal/etcd/app"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// From version 3 of the rules on, the proxy sends every put in the extended encoding.
func TestPlainPutsOvertakeInBothEncodings(t *testing.T) {
	overtakes := Overtakes(etcd.New())
	for _, extended := range []bool{false, true} {
		for i, q := range []op.Request{
			{Kind: op.Put}, {Kind: op.Put, PrevKV: true}, {Kind: op.Put, IgnoreValue: true}, {Kind: op.Delete},
		} {
			q.Key = []byte("key")
			o := op.Op{Kind: op.KindRequest, Extended: extended, Request: q}
			if got, want := overtakes(o.Encode()), i == 0; got != want {
				t.Errorf("%+v overtakes: %t, want %t", o, got, want)
			}
		}
	}
}
