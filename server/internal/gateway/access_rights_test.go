package gateway

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// A forgetfulBackend cannot say which numbers a client has used.
type forgetfulBackend struct{ *fake }

func (forgetfulBackend) ClientInfo(context.Context, string) (low, next, last uint64, err error) {
	return 0, 0, 0, context.Canceled
}

// A bareStream is a stream that has nothing but a context.
type bareStream struct{ grpc.ServerStream }

func (bareStream) Context() context.Context { return context.Background() }

func TestANumberThatCannotBeCheckedIsNotAdmitted(t *testing.T) {
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Options{Config: c}, forgetfulBackend{start(t).fake})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop(context.Background()) //nolint:errcheck // The server has served nothing.
	for number, want := range map[uint64]int{1: 1, request.MaxNumber: 0} {
		x := &stream{s: s, g: bareStream{}, out: newOutbox(&s.replies), handles: map[uint32]*handle{
			1: {key: sessionKey{"alice", 1}},
		}}
		x.check(&wire.Group{Handle: 1, Requests: []request.Request{{Number: number, Kind: request.KindOperation}}})
		if len(x.offers) != want {
			t.Errorf("number %d: %d groups were admitted, want %d", number, len(x.offers), want)
		}
	}
}

func TestAHolderCannotReadAsAnAdministrator(t *testing.T) {
	p := startGuarded(t)
	p.grant("desk", "desk", request.RightAdmin)
	if x := (&stream{s: p.server, key: publicKeyOf("desk")}); x.mayListen("admin") != nil || x.mayQuery("admin") == nil {
		t.Error("a holder must receive replies under the id admin, but must not read there")
	}
}
