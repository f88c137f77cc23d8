package pbftclient

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A proxy asks its caller to repeat a read that has raced with writes, and tells it to give up any other.
func TestALiarCannotChooseWhyAReadIsRefused(t *testing.T) {
	racing := signedanswer.RaceError("in any words")
	inWords := status.Error(codes.FailedPrecondition, "no quorum signed the same answer in 8 attempts, "+
		"probably because the value is being written: order the read instead")
	other := status.Error(codes.FailedPrecondition, "the operation is not a read")

	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		random := rand.New(rand.NewPCG(1, 2))

		for _, test := range []struct {
			errs   [4]error // The first is the liar's.
			racing bool
		}{
			{[4]error{other, racing, racing, racing}, true},
			{[4]error{racing, other, other, other}, false},
			{[4]error{inWords, other, other, other}, false},
		} {
			c, _ := settled(t, 4)
			for i := 1; i < 4; i++ {
				c.avoid(i, avoidFor)
			}
			s.shuffle(random)
			s.errs = test.errs

			_, err := c.fetchProof(t.Context(), s.view, "me", &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_READ}, nil)
			if status.Code(err) != codes.FailedPrecondition || signedanswer.IsRace(err) != test.racing {
				t.Errorf("the client was deceived by %v: it returns %v, a race: %v", test.errs, err, signedanswer.IsRace(err))
			}
		}
	})
}
