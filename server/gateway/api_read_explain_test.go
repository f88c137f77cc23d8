package gateway

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

type latestRules struct{ role }

func (latestRules) rulesInForce() (version, epoch uint64) { return rules.Latest, 0 }

// A proxy gets only the code and the text of the replicas' refusal, and adds words of its own.
func TestOnlyAReadThatKeepsRacingIsToBeRepeated(t *testing.T) {
	s := &Server{role: latestRules{}}
	relayed := func(err error) error {
		return status.Errorf(status.Code(err), "replica 2 says %.300q", status.Convert(err).Message())
	}

	for _, c := range []struct {
		err  error
		want codes.Code
	}{
		{errKeepsRacing, codes.Unavailable},
		{relayed(errKeepsRacing), codes.Unavailable},
		{relayed(errNotARead), codes.FailedPrecondition},
	} {
		if got := s.explainRead(t.Context(), []byte("get k"), c.err); status.Code(got) != c.want {
			t.Errorf("%v became %v, want the code %v", c.err, got, c.want)
		}
	}
}
