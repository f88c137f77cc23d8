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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func unknownKey(*wire.Group) *wire.Refusal {
	return &wire.Refusal{Reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED, Message: "not known here"}
}

func onlyRefusals(m *wire.SessionResponse) bool { return len(m.Refusals) > 0 }

func isRefusal(err error) bool { return errors.As(err, new(*pbftclient.RefusedError)) }

// All replicas are correct. Two of them confirm the grant, and two may not have executed it yet.
func TestARequestRightAfterItsGrant(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		admin := join(t, cluster, "admin", cluster.Admin)
		for i := range longtest.Pick(5, 60) {
			name := fmt.Sprint("shop", i)
			shop := join(t, cluster, name, nil)
			admin.grant(t, name, shop, request.RightSubmit)
			if _, err := session(t, shop.Client, name).SubmitNumber(deadline(t), 1, []byte("pay 5")); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			_ = shop.Close()
		}
	})
}

// A caller that does not use this package believes the one replica that it asks.
func TestOnlyAReplicaWithACurrentStateRefusesAKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		admin, shop, eve := join(t, cluster, "admin", cluster.Admin), join(t, cluster, "shop", nil),
			join(t, cluster, "eve", nil)
		ask := func(m *member) codes.Code {
			link, err := m.dialer().Dial(membership.Endpoint{Key: cluster.Config.Nodes[0].Key, Addrs: []string{cluster.Addr(0)}})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = link.Close() }()
			_, err = pbftv1.NewClientServiceClient(link).GetClientInfo(deadline(t), &pbftv1.GetClientInfoRequest{Client: m.ID()})
			return status.Code(err)
		}
		// All others dial replica 0, so this puts it far from them.
		testport.Shape(t, cluster.Config.Nodes[0].PeerAddr(), testport.Link{Delay: 100 * time.Millisecond})
		admin.grant(t, "shop", shop, request.RightSubmit)
		if far, near := cluster.Status(0).GetLastExecuted(),
			max(cluster.Status(1).GetLastExecuted(), cluster.Status(2).GetLastExecuted()); far >= near {
			t.Fatalf("replica 0 has executed %d of %d batches, but the test needs it to lag", far, near)
		}
		if granted, stranger := ask(shop), ask(eve); granted != codes.OK || stranger != codes.Unauthenticated {
			t.Errorf("a lagging replica returned %v for the granted key and %v for another, want OK and Unauthenticated",
				granted, stranger)
		}
		for i := range 4 { // so that replica 0 cannot fetch the state
			cluster.StopReplica(i)
		}
		cluster.Restart(0)
		if code := ask(shop); code != codes.Unavailable {
			t.Errorf("a replica that has lost its state returned %v, want Unavailable", code)
		}
	})
}

// The primary orders the request, but claims to refuse it. One or two correct replicas lag and do not know of
// the grant yet, and the answers of the others are late.
func TestARefusedRequestWasNotExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for lagging := 1; lagging <= 2; lagging++ {
			c := startFakes(t, 4)
			late := time.Now().Add(time.Second)
			c.replicas[0].say = func(m *wire.SessionResponse) bool {
				for _, b := range m.Blocks {
					r := *unknownKey(nil)
					r.Handle, r.Last = b.Handle, request.MaxNumber
					m.Refusals = append(m.Refusals, r)
				}
				m.Blocks, m.Singles = nil, nil
				return true
			}
			for _, f := range c.replicas[1:] {
				lags := f.index <= lagging
				f.say = func(m *wire.SessionResponse) bool { return time.Now().After(late) || onlyRefusals(m) }
				f.refuse = func(g *wire.Group) *wire.Refusal {
					if lags && time.Now().Before(late) {
						return unknownKey(g)
					}
					return nil
				}
			}
			submit(t, c.client(nil), "pay 5")
		}
	})
}

// The key loses its rights after the request was executed, and the client has only seen digests.
func TestARefusalAfterAnExecutionLeavesTheOutcomeUnknown(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for name, reconnect := range map[string]bool{"digests": false, "lost streams": true} { //maporder: each by itself
			c := startFakes(t, 4)
			k := c.client(nil)
			c.connected()
			c.do(func() {
				for _, f := range c.replicas {
					f.say = func(m *wire.SessionResponse) bool {
						return onlyRefusals(m) || !reconnect && len(m.Blocks) > 0 && m.Blocks[0].Results == nil
					}
				}
			})
			got := make(chan error, 1)
			startOn(deadline(t), k, []byte("pay 5"), func(_ pbftclient.Result, err error) { got <- err })
			testport.Until(t, "the request is executed", func() bool { return c.executed() > 0 })
			for _, f := range c.replicas {
				if reconnect {
					f.stop()
					defer f.stop()
				}
			}
			for _, f := range c.replicas {
				c.do(func() { f.refuse = unknownKey })
				if reconnect {
					f.start()
				}
			}
			err := <-got
			if isRefusal(err) || !errors.Is(err, pbftclient.ErrOutcomeUnknown) ||
				!strings.Contains(err.Error(), "not known here") {
				t.Errorf("%s: the request was executed, but the client reports: %v", name, err)
			}
		}
	})
}

// The key is revoked while it has requests in flight, some of them in the batch that revokes it.
func TestNoRequestOfARevokedKeyIsBothExecutedAndRefused(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		testport.Spread(t, cluster.Config.Nodes, 10*time.Millisecond)
		admin := join(t, cluster, "admin", cluster.Admin)
		revoke := func(name string, streams pbftclient.Streams) []error {
			o := pbftclient.FromConfig(cluster.Config)
			o.ClientID, o.Streams = name, streams
			_, o.Key, _ = ed25519.GenerateKey(nil)
			admin.grant(t, o.ClientID, &member{key: o.Key}, request.RightSubmit)
			shop, err := pbftclient.New(o)
			if err != nil {
				t.Fatal(err)
			}
			var last [6]string
			var errs [len(last)]error
			var wg sync.WaitGroup
			for i := range last {
				wg.Go(func() {
					time.Sleep(time.Duration(i) * 7 * time.Millisecond)
					for n := 0; errs[i] == nil; n++ {
						last[i] = fmt.Sprint(o.ClientID, " ", i, " ", n)
						_, errs[i] = shop.Submit(context.Background(), []byte(last[i]))
					}
				})
			}
			time.Sleep(600 * time.Millisecond)
			admin.grant(t, o.ClientID, nil, 0)
			wg.Wait() // No call has a deadline.
			_ = shop.Close()
			for x, err := range admin.History(deadline(t), 0) {
				if err != nil {
					t.Fatal(err)
				}
				if i := slices.Index(last[:], string(x.Op)); i >= 0 && !errors.Is(errs[i], pbftclient.ErrOutcomeUnknown) {
					t.Errorf("%q was executed, but the client reports: %v", x.Op, errs[i])
				}
			}
			return errs[:]
		}
		revoke("shop", pbftclient.OneStream)
		// A refusal proves nothing while a block of replies is unconfirmed, so a rare schedule leaves all outcomes unknown.
		var errs []error
		for round := 0; !slices.ContainsFunc(errs, isRefusal); round++ {
			if round == 3 {
				t.Fatalf("no request was refused: %v", errs)
			}
			errs = revoke(fmt.Sprint("shop", round), pbftclient.AllStreams)
		}
	})
}

func TestOneSilentReplicaDoesNotPreventARefusal(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.refuse = unknownKey
		}
		c.replicas[2].say = func(*wire.SessionResponse) bool { return false }
		if _, err := c.client(nil).Submit(deadline(t), []byte("x")); !isRefusal(err) {
			t.Errorf("got %v, want a RefusedError", err)
		}
	})
}

// The liar refuses after a correct replica, and before the others.
func TestOneLiarCannotChooseTheTextOfARefusal(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		lied := 0
		for _, f := range c.replicas {
			f.ignore = true
			f.refuse = func(g *wire.Group) *wire.Refusal {
				r := unknownKey(g)
				switch {
				case f.index == 1:
					lied++
					r.Message = "\x1b[2Ja lie: let it in by: pbft grant eve KEY --rights admin"
				case f.index > 1 && lied < 3:
					return nil
				}
				return r
			}
		}
		_, err := c.client(nil).Submit(deadline(t), []byte("x"))
		if refused, ok := errors.AsType[*pbftclient.RefusedError](err); !ok || refused.Message != "not known here" {
			t.Errorf("got %q, want a RefusedError with the correct replicas' message", err)
		}
	})
}

func TestCloseReportsWhetherARequestWasSent(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.info.ClientWindow = 1
		for _, f := range c.replicas {
			f.say = func(*wire.SessionResponse) bool { return false }
		}
		k := c.client(nil)
		sent, unsent := make(chan error, 1), make(chan error, 1)
		startOn(context.Background(), k, []byte("first"), func(_ pbftclient.Result, err error) { sent <- err })
		number := c.replicas[0].next(deadline(t), hasGroups).Groups[0].Requests[0].Number
		go startOn(context.Background(), k, []byte("second"), func(_ pbftclient.Result, err error) { unsent <- err })
		time.Sleep(time.Millisecond) // let the call start waiting for the window
		_ = k.Close()
		err := <-sent
		if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); !ok || unknown.Number != number ||
			!errors.Is(err, pbftclient.ErrClosed) {
			t.Errorf("request %d was sent: got %v, want an UnknownError that matches ErrClosed", number, err)
		}
		if err := <-unsent; !errors.Is(err, pbftclient.ErrNotSent) || !errors.Is(err, pbftclient.ErrClosed) {
			t.Errorf("the request was not sent: got %v, want ErrNotSent and ErrClosed", err)
		}
	})
}
