package gateway

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

type latestRules struct{ role }

func (latestRules) rulesInForce() (version, epoch uint64) { return rules.Latest, 0 }

func TestOnlyAReadThatKeepsRacingIsToBeRepeated(t *testing.T) {
	s := &Server{role: latestRules{}}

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
