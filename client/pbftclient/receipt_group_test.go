package pbftclient

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// groupResponse returns a response in which the signers say that a session has had these results from number 7 on.
func (s *signingCluster) groupResponse(session uint64, results []string, signers ...int) *pbftv1.SubmitGroupResponse {
	out := &pbftv1.SubmitGroupResponse{}
	outcome := signedanswer.GroupOutcome{Batch: 3}
	for i, result := range results {
		digest := s.view.Known.Anchor().Cluster.ValueDigest([]byte(result))
		outcome.Entries = append(outcome.Entries, signedanswer.GroupEntry{Number: uint64(7 + i), Result: digest})
		out.Results = append(out.Results, []byte(result))
	}

	query := signedanswer.GroupQuery{Session: session, Client: "me", Numbers: []uint64{7, 8}}
	out.Answer = s.answer(query.Question(), string(outcome.Bytes()), signers...)
	return out
}

func TestNoOrderOfResponsesLetsALiarChooseTheResultsOfAGroup(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		sent := request.Group{Client: "me", Session: 1, Requests: []request.Request{
			{Number: 7, Kind: request.KindOperation}, {Number: 8, Kind: request.KindOperation},
		}}
		group, err := request.ParseGroup(sent.Append(nil))
		if err != nil {
			t.Fatal(err)
		}

		truth := s.groupResponse(1, []string{"x", "y"}, 1, 2)
		beside := func(results ...[]byte) *pbftv1.SubmitGroupResponse {
			return &pbftv1.SubmitGroupResponse{Answer: truth.GetAnswer(), Results: results}
		}
		x, y := []byte("x"), []byte("y")
		lies := []*pbftv1.SubmitGroupResponse{
			{}, beside(), beside(x), beside(y, x), beside(x, []byte("lie")), beside(x, y, y),
			s.groupResponse(1, []string{"y", "x"}, liar, liar), s.groupResponse(2, []string{"y", "x"}, 1, 2),
		}

		forSeeds(t, 100, func(random *rand.Rand) (bool, error) {
			c, _ := settled(t, 4)
			for i := 1; i < 4; i++ {
				c.avoid(i, time.Hour) // The liar is asked first.
			}
			s.shuffle(random)
			s.responses = [4]proto.Message{pick(random, lies...), truth, truth, truth}

			out, err := c.fetchGroupProof(t.Context(), s.view, &pbftv1.SubmitGroupRequest{}, &group)
			if got := fmt.Sprintf("%s", out.GetResults()); err != nil || got != "[x y]" {
				return true, fmt.Errorf("the results are %s: %w", got, cmp.Or(err, errWrongProof))
			}
			return true, nil
		})
	})
}
