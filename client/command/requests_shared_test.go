//go:build !quick

package command

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// A sharedID is a cluster in which several programs use the client id alice.
type sharedID struct {
	*running
	t       *testing.T
	keyFlag string
	options pbftclient.Options
}

func shareID(t *testing.T, rules int) *sharedID {
	s := &sharedID{t: t, running: startSigned(t, fmt.Sprint("rules_version: ", rules), "client_window: 64")}
	s.keyFlag, s.options = s.grantAlice(t), pbftclient.FromConfig(s.Config)
	s.options.ClientID, s.options.Key = "alice", sure(keys.ReadKey(strings.TrimPrefix(s.keyFlag, "--key=")))
	return s
}

func (s *sharedID) program() *pbftclient.Client {
	c := sure(pbftclient.New(s.options))
	s.t.Cleanup(func() { c.Close() })
	return c
}

// sign returns a deposit as the libraries send it, and its signed session.
func (s *sharedID) sign(number uint64, session uint32) (*pbftv1.SubmitRequest, uint64) {
	id, op := s.Config.ClusterID, []byte("deposit")
	g := request.Group{
		Client: "alice", Session: uint64(session)<<32 | uint64(uint32(request.SessionOfData(id, op))),
		Requests: []request.Request{{Number: number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime}},
	}
	signature := request.SignGroup(crypto.NewSigner(s.options.Key), id, g.AppendSigned(nil))
	return &pbftv1.SubmitRequest{
		Client: "alice", Session: uint64(session), Number: number, Op: op, Signature: signature[:], Prove: new(true),
	}, g.Session
}

func (s *sharedID) submit(replica int, number uint64, session uint32) (*pbftv1.SubmitResponse, error) {
	in, _ := s.sign(number, session)
	return pbftv1.NewClientServiceClient(s.Conn(replica)).Submit(s.t.Context(), in)
}

func (s *sharedID) outcome(number uint64) (*pbftv1.Answer, error) {
	q := question(pbftv1.Subject_SUBJECT_OUTCOME, string(signedanswer.OutcomeQuery{Client: "alice", Number: number}.Op()))
	x, err := pbftv1.NewClusterServiceClient(s.Conn(2)).Prove(s.t.Context(), q)
	return x.GetAnswer(), err
}

func (s *sharedID) wantAnswer(a *pbftv1.Answer, want []byte) {
	s.t.Helper()
	if _, err := pbftclient.VerifyAnswer(s.Config, a); err != nil || !bytes.Equal(a.GetResult(), want) {
		s.t.Errorf("got the result %x (%v), want %x", a.GetResult(), err, want)
	}
}

func TestReplicasProveWhatBecameOfANumber(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		in, session := s.sign(10, 7)
		executed := signedanswer.ExecutedUnder(session)
		s.wantAnswer(sure(s.submit(1, 10, 7)).GetOutcome(), executed)
		relayed, text := &pbftv1.SubmitResponse{}, s.startProxy(t)("/v1/submit", string(sure(wire.Marshaler{}.Marshal(in))))
		s.wantAnswer(sure(relayed, wire.Marshaler{}.Unmarshal([]byte(text[4:]), relayed)).GetOutcome(), executed)
		wantVerdict(t, text[4:], s.file, exitOK, "operation: deposit")
		if _, err := s.outcome(9); status.Code(err) != codes.NotFound {
			t.Errorf("an open number: got %v, want NOT_FOUND", err)
		}
		if next := sure(s.submit(1, 1000, 7)).GetNext(); next != 1001 {
			t.Errorf("the next number is %d, want 1001", next)
		}
		s.wantAnswer(sure(s.outcome(10)), executed)
		s.wantAnswer(sure(s.outcome(9)), signedanswer.ClosedUnused())
		q := question(pbftv1.Subject_SUBJECT_PROGRESS, "alice")
		progress := sure(pbftv1.NewClusterServiceClient(s.Conn(2)).Prove(t.Context(), q))
		s.wantAnswer(progress.GetAnswer(), crypto.AppendU64(nil, 1001))
	})
}

func TestNoPeerIsAskedForAnOutcomeUnderOlderRules(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 3)
		out := sure(s.submit(1, 10, 7))
		if _, err := s.outcome(10); out.GetOutcome() != nil || status.Code(err) != codes.InvalidArgument {
			t.Errorf("got the outcome %v and the error %v, want none and INVALID_ARGUMENT", out.GetOutcome(), err)
		}
	})
}

func TestTheLosersOfANumberLearnItWithoutATimeout(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		testport.Spread(t, s.Config.Nodes, time.Millisecond)
		var callers sync.WaitGroup
		var losers atomic.Int32
		began := time.Now()
		for i := range 4 {
			callers.Go(func() {
				if _, err := s.submit(i, 10, uint32(1+i)); status.Code(err) == codes.AlreadyExists {
					losers.Add(1)
				}
			})
		}
		callers.Wait()
		if took := time.Since(began); losers.Load() != 3 || took >= s.Config.ClientRetry/2 {
			t.Errorf("%d of 4 callers lost after %v, want 3 well within client_retry", losers.Load(), took)
		}
	})
}

func TestGoProgramsAndCommandsShareAnID(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const programs, rounds = 3, 12
		s := shareID(t, 4)
		testport.Spread(t, s.Config.Nodes, time.Millisecond)
		var all sync.WaitGroup
		done := func(_ pbftclient.Result, err error) {
			if err != nil {
				t.Error(err)
			}
			all.Done()
		}
		all.Add(2 * programs * rounds)
		for p := range programs {
			time.Sleep(10 * time.Millisecond) // Each program's first number closes those of the one before it.
			c := s.program()
			go func() {
				for i := range rounds {
					go func() { done(c.Submit(t.Context(), fmt.Appendf(nil, "<go %d>", p*rounds+i))) }()
					done(c.Submit(t.Context(), []byte("<the same>")))
				}
			}()
			s.want(t, exitOK, s.keyFlag, "submit", "<the same>")
		}
		all.Wait()
		log := s.want(t, exitOK, "dump")
		if got, want := strings.Count(log, "the same"), programs*(rounds+1); got != want {
			t.Errorf("%d identical operations were executed, want %d", got, want)
		}
		for i := range programs * rounds {
			if n := strings.Count(log, fmt.Sprintf("<go %d>", i)); n != 1 {
				t.Errorf("operation %d was executed %d times", i, n)
			}
		}
	})
}

func TestAGoProgramJoinsTheNumbersOfBusyLibraries(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		sure(s.submit(0, 10, 1))
		c := s.program()
		sure(c.Status(t.Context()))
		testport.Spread(t, s.Config.Nodes, 10*time.Millisecond)
		var workers sync.WaitGroup
		defer workers.Wait()
		start := time.Now().Add(time.Second)
		for i := range 4 {
			replica := pbftv1.NewClientServiceClient(s.Conn(i))
			sure(replica.GetClientInfo(t.Context(), &pbftv1.GetClientInfoRequest{Client: "alice"}))
			in, _ := s.sign(uint64(11+i), 1)
			workers.Go(func() {
				time.Sleep(time.Until(start))
				sure(replica.Submit(t.Context(), in))
			})
		}
		time.Sleep(time.Until(start) + time.Millisecond)
		if r := sure(c.Submit(t.Context(), []byte("deposit"))); r.Number >= 11+64 {
			t.Errorf("the number %d closes those that the others have in flight", r.Number)
		}
	})
}

func TestADistantProgramCatchesUpWithABusyOne(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		c := s.program()
		number := sure(c.Submit(t.Context(), []byte("first"))).Number
		for _, node := range s.Config.Nodes[:3] {
			testport.Shape(t, node.Addr(), testport.Link{Delay: 100 * time.Millisecond})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		var busy sync.WaitGroup
		defer busy.Wait()
		defer cancel()
		busy.Go(func() { // This program moves on by several windows during each of the other's round trips.
			for near := pbftv1.NewClientServiceClient(s.Conn(3)); ctx.Err() == nil; time.Sleep(40 * time.Millisecond) {
				number += 48
				in, _ := s.sign(number, 1)
				_, _ = near.Submit(ctx, in) // It may lose a number too.
			}
		})
		if _, err := c.Submit(ctx, []byte("second")); err != nil {
			t.Error(err)
		}
		if _, err := submitShared(ctx, sure(c.Session("alice")), []byte("third")); err != nil {
			t.Error(err)
		}
	})
}
