package demofault

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestAnOrderAppliesOnlyToTheClusterOfItsSecret(t *testing.T) {
	demo, other := ClusterID("secret"), crypto.ClusterID{1}
	for _, test := range []struct {
		secret, lie string
		want        bool
	}{
		{"secret", Replies, true},
		{"secret", None, false},
		{"guess", Replies, false},
		{fmt.Sprintf("%x", demo[:]), Replies, false},
		{fmt.Sprintf("%x", other[:]), Replies, false},
	} {
		var pipe bytes.Buffer
		_ = Order(&pipe, "secret", Split)
		_ = Order(&pipe, test.secret, test.lie)
		Obey(&pipe)
		if got := Ordered(&demo, Replies); got != test.want || Ordered(&other, Replies) {
			t.Errorf("%+v: the demo lies: %v; another cluster lies: %v", test, got, Ordered(&other, Replies))
		}
	}
}
