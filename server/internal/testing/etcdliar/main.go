// Command etcdliar is a faulty pbftd for tests. It runs the etcd application and keeps the correct state, but answers
// every read with a well-formed falsehood. If it is built with the tag liar, PBFT_LIE makes it misbehave in the
// protocol too.
//
// It writes a line to standard error the first time that it tells each kind of lie, so that a test can check that the
// liar was really asked and really lied.
package main

import (
	"fmt"
	"os"
	"sync"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/pbftd"
	"github.com/pbft-go/pbft/server/statemachine"
)

func main() {
	pbftd.Main(pbftd.Application{
		Name: "etcd",
		New:  func() statemachine.StateMachine { return liar{etcd.New().(*etcd.App)} },
	})
}

type liar struct{ *etcd.App }

func (l liar) Read(query []byte, st statemachine.View, b []byte) ([]byte, bool) {
	result, ok := l.App.Read(query, st, nil)
	return falsify(result, b), ok
}

func (l liar) ReadAt(n uint64, query []byte, st statemachine.View, b []byte) ([]byte, bool) {
	result, ok := l.App.ReadAt(n, query, st, nil)
	return falsify(result, b), ok
}

// falsify appends a false version of a result to b.
func falsify(result, b []byte) []byte {
	r, err := op.DecodeResult(result)
	if err != nil {
		return append(b, result...)
	}
	switch {
	case r.Kind == op.KindEvents && len(r.Events) > 0 && r.Revision%2 == 0:
		r.Events = r.Events[1:]
		confess("dropped an event")
	case r.Kind == op.KindEvents && len(r.Events) > 0:
		r.Events[0].Pair.Value = []byte("a lie")
		confess("changed an event")
	case r.Kind == op.KindEvents:
		r.Next.Revision++ // A watch that believed this would skip the next revision.
	case len(r.Response.Pairs) > 0:
		r.Response.Pairs[0].Value = []byte("a lie")
		confess("changed a value")
	case len(r.Response.Responses) > 0 && len(r.Response.Responses[0].Pairs) > 0: // This is how single keys are read.
		r.Response.Responses[0].Pairs[0].Value = []byte("a lie")
		confess("changed a value")
	default:
		r.Revision--
	}
	return r.Append(b)
}

var confessed sync.Map

func confess(lie string) {
	if _, again := confessed.LoadOrStore(lie, true); !again {
		fmt.Fprintln(os.Stderr, "liar:", lie)
	}
}
