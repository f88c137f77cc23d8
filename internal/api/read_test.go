package api

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

func TestOnlyAReadThatKeepsRacingIsToBeRepeated(t *testing.T) {
	s := start(t, Options{})
	errKeepsRacing := signedanswer.RaceError("no quorum signed the same answer")

	for _, c := range []struct {
		err  error
		want codes.Code
	}{
		{errKeepsRacing, codes.Unavailable},
		{signedanswer.RaceError("in other words"), codes.Unavailable},
		{status.Errorf(codes.FailedPrecondition, "a liar says %q", errKeepsRacing), codes.FailedPrecondition},
	} {
		if got := s.explainRead(t.Context(), []byte("get k"), c.err); status.Code(got) != c.want {
			t.Errorf("%v became %v, want the code %v", c.err, got, c.want)
		}
	}
}

func TestOnlyAReplicaTakesRulesVersion0ForCertain(t *testing.T) {
	refusal := status.Error(codes.FailedPrecondition, "order it")
	for gate, want := range map[Gate]bool{fakeGate{}: true, nil: false} {
		p := start(t, Options{Gate: gate}, func(c *config.Config) { c.RulesVersion = 0 })
		err := p.explainRead(t.Context(), []byte(`{"op":"get","key":"k"}`), refusal)
		if got := strings.Contains(err.Error(), "needs rules_version"); got != want {
			t.Errorf("with the gate %v: got %v", gate, err)
		}
	}
}
