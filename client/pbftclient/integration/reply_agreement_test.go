//go:build !quick

package integration_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// Replica 1 sends the right digest with a wrong size, and is the second to answer.
func TestTheSizeOfAResultThatIsGoneIsConfirmed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		asked := 0
		gone := func(size uint64, speaks func() bool) func(*wire.SessionResponse) bool {
			return func(m *wire.SessionResponse) bool {
				for i := range m.Singles {
					r := &m.Singles[i].Result
					*r = request.Result{
						N: 1, Number: r.Number, Status: request.StatusOK, Tombstone: true, Digest: crypto.Digest{1}, Size: size,
					}
				}
				return speaks()
			}
		}
		c.replicas[0].say = gone(5000, func() bool { asked++; return true })
		c.replicas[1].say = gone(1<<60, func() bool { return asked > 2 })
		c.replicas[2].say = gone(5000, func() bool { return asked > 10 })
		c.replicas[3].say = c.replicas[2].say
		if o, err := session(t, c.client(nil), "shop").Outcome(deadline(t), 1); err != nil || o.Size != 5000 {
			t.Errorf("got size %d, %v; want 5000, which three replicas report", o.Size, err)
		}
	})
}

// The options name replica 4, which was added and has no vote yet. It lies, and so does one of the four voters.
func TestAReplicaWithoutAVoteConfirmsNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 5)
		for _, f := range c.replicas {
			if f.index == 0 || f.index == 4 {
				f.say = func(m *wire.SessionResponse) bool {
					m.Blocks = nil
					return lie(m)
				}
				continue
			}
			f.introduce = func(info *wire.ServerInfo) { info.Epoch, info.Replicas = 1, 4 }
			f.say = func(*wire.SessionResponse) bool { return false }
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if r, err := c.client(nil).Submit(ctx, []byte("x")); err == nil {
			t.Errorf("the client accepted %q, want an error", r.Value)
		}
	})
}

// A liar and a replica that lags deny the execution, and the fourth replica is late.
func TestAnAnsweredRequestIsNeverReportedAsNotExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(nil)
		r := submit(t, k, "pay 5")
		late := time.Now().Add(time.Second)
		c.do(func() {
			for _, f := range c.replicas[:2] {
				f.say = func(m *wire.SessionResponse) bool {
					for i := range m.Singles {
						m.Singles[i].Session, m.Singles[i].Result = 0, request.Result{Number: r.Number, Status: request.StatusNotExecuted}
					}
					return true
				}
			}
			c.replicas[3].say = func(*wire.SessionResponse) bool { return time.Now().After(late) }
		})
		if o, err := session(t, k, k.ID()).Outcome(deadline(t), r.Number); err != nil || !o.Executed {
			t.Errorf("got %+v, %v; want an executed request", o, err)
		}
	})
}

// Replica 3's answer to a first query arrives late, after the request has been executed. Together with a liar
// and a lagging replica, that answer would make a quorum for the second query.
func TestALateAnswerDoesNotCountForTheNextQuery(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		s := session(t, c.client(nil), "shop")
		var held []wire.Single
		var executed bool
		var truthAt time.Time
		for _, f := range c.replicas {
			f.say = func(m *wire.SessionResponse) bool {
				switch {
				case len(m.Singles) == 0 || f.index < 2:
				case !executed && f.index == 3:
					held, m.Singles = append(held, m.Singles...), nil
				case executed && time.Now().Before(truthAt):
					m.Singles = nil
					if f.index == 3 {
						m.Singles, held = held, nil
					}
				case executed:
					m.Singles[0].Session = 7
					m.Singles[0].Result = request.Result{N: 1, Number: 1, Status: request.StatusOK}
				}
				return true
			}
		}
		time.Sleep(time.Second) // All streams are up after this.
		if o, err := s.Outcome(deadline(t), 1); err != nil || o.Executed {
			t.Fatalf("before the request: got %+v, %v; want NOT_EXECUTED", o, err)
		}
		time.Sleep(100 * time.Millisecond)
		c.do(func() { executed, truthAt = true, time.Now().Add(time.Second/2) })
		if o, err := s.Outcome(deadline(t), 1); err != nil || !o.Executed {
			t.Errorf("after the request: got %+v, %v; want an executed request", o, err)
		}
	})
}

// The client's only stream goes to the primary. The primary orders each request, but reports an invented outcome.
func TestTheConnectedReplicaAloneDecidesNothing(t *testing.T) {
	t.Parallel()
	single := func(b *pbftv1.BlockReply, r *pbftv1.Reply) []*pbftv1.SingleReply {
		var all []*pbftv1.SingleReply
		for range 4 {
			all = append(all, &pbftv1.SingleReply{Handle: b.GetHandle(), Reply: r})
		}
		return all
	}
	for name, status := range map[string]pbftv1.ReplyStatus{ //maporder: each by itself
		"refuses": 0, "expired": pbftv1.ReplyStatus_REPLY_STATUS_EXPIRED, "reused": pbftv1.ReplyStatus_REPLY_STATUS_REJECTED,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
				var own uint64
				learn := func(m *pbftv1.SessionRequest) {
					for _, o := range m.GetOpens() {
						own = o.GetSession()
					}
				}
				k.fronts[0].lie(frontLies{request: learn})
				k.await(1, k.put)
				k.fronts[0].lie(frontLies{response: func(m *pbftv1.SessionResponse) {
					for _, b := range m.GetBlocks() {
						for _, r := range b.GetResults() {
							if status != 0 {
								m.Singles = single(b, &pbftv1.Reply{Client: k.ID(), Session: own, Number: r.GetNumber(), Status: status})
								continue
							}
							m.Refusals = slices.Repeat([]*pbftv1.Refusal{{
								Handle: b.GetHandle(), FirstNumber: r.GetNumber(), LastNumber: r.GetNumber(),
								Reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED,
							}}, 4)
						}
					}
					m.Blocks, m.Vouchers = nil, nil
				}})
				k.put()
				k.read()
			})
		})
	}
}

func TestARetryWaitsForTheSameNumberInFlight(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		late := time.Now().Add(time.Second)
		for _, f := range c.replicas {
			f.say = func(*wire.SessionResponse) bool { return time.Now().After(late) }
		}
		s := session(t, c.client(nil), "shop")
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				if r, err := s.SubmitNumber(deadline(t), 1, []byte("pay 5")); err != nil || string(r.Value) != "done pay 5" {
					t.Errorf("got %q, %v; want the result of the shared request", r.Value, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestAnOrderedReadClosesNoNumberOfItsCaller(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := session(t, dial(t, startTill(t, 0, 7, false)), "till")
		for number := range uint64(3) {
			if r, err := s.Read(deadline(t), []byte("look")); err != nil || r.N == 0 {
				t.Fatalf("the read was not ordered: %+v, %v", r, err)
			}
			if _, err := s.SubmitNumber(deadline(t), number, []byte("pay")); err != nil {
				t.Fatalf("number %d: %v", number, err)
			}
		}
	})
}

// A program that numbers its requests by milliseconds has restarted, and its name has no id to spare.
func TestAnOrderedReadTakesNoNumberAfterACallersOwn(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := startTill(t, 0, 7, true)
		admin, shop := join(t, cluster, "admin", cluster.Admin), join(t, cluster, "shop", nil)
		g := request.Grant{Name: "shop", Rights: request.RightSubmit, IDs: 1}
		copy(g.Key[:], shop.key.Public().(ed25519.PublicKey))
		if _, err := admin.Grant(deadline(t), g); err != nil {
			t.Fatal(err)
		}
		number := uint64(time.Now().UnixMilli())
		if _, err := session(t, shop.Client, "shop").SubmitNumber(deadline(t), number, []byte("pay")); err != nil {
			t.Fatal(err)
		}
		r, err := join(t, cluster, "shop", shop.key).Read(deadline(t), []byte("look"))
		if !isRefusal(err) || !strings.Contains(err.Error(), "--ids") {
			t.Errorf("the read took number %d after the caller's %d, with the error %v", r.Number, number, err)
		}
	})
}

func TestHistoryAndReceiptsNeedNoCommandLine(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		admin, shop := join(t, cluster, "admin", cluster.Admin), join(t, cluster, "shop", nil)
		admin.grant(t, "shop", shop, request.RightSubmit)
		own := session(t, shop.Client, "shop")
		for number := range uint64(3) {
			if _, err := own.SubmitNumber(deadline(t), number, fmt.Append(nil, "pay ", number)); err != nil {
				t.Fatal(err)
			}
		}
		var ops []string
		for x, err := range admin.History(deadline(t), 0) {
			if err != nil {
				t.Fatal(err)
			}
			ops = append(ops, string(x.Op))
		}
		if !slices.Equal(ops, []string{"pay 0", "pay 1", "pay 2"}) {
			t.Errorf("the history is %q, want the three payments in order", ops)
		}
		var last error
		for _, last = range shop.History(deadline(t), 0) {
			continue
		}
		if !isRefusal(last) {
			t.Errorf("History without the right to read: got %v, want a RefusedError", last)
		}
		r, err := own.Receipt(deadline(t), 1)
		if signers, invalid := pbftclient.VerifyReceipt(cluster.Config, r); err != nil || invalid != nil ||
			len(signers) != 4 {
			t.Fatalf("the receipt is signed by %v, want all 4 replicas; errors: %v, %v", signers, err, invalid)
		}
		r.Kind += 256
		if _, err := pbftclient.VerifyReceipt(cluster.Config, r); err == nil {
			t.Error("a receipt with an altered kind passed verification")
		}
		if _, err := own.Receipt(deadline(t), 3); !errors.Is(err, pbftclient.ErrNotExecuted) {
			t.Errorf("the receipt for an unused number: got %v, want ErrNotExecuted", err)
		}
	})
}
