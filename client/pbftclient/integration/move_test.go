//go:build !quick

package integration_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// oneMove is the work that a client causes by moving its stream.
var oneMove = map[string]int{"Session": 1, "roll call": 1}

// withoutRollCalls makes a replica say that it takes no roll calls, so that its clients cannot move.
func withoutRollCalls(out *wire.SessionResponse) {
	if out.Info != nil {
		out.Info.RollCalls = false
	}
}

// A mover is a client that takes itself for one of a crowd, and has settled on one stream.
type mover struct {
	*crowd
	client *pbftclient.Client
}

// newMover starts a cluster and a client. before, if it is not nil, runs before the client connects.
func newMover(t *testing.T, replicas int, before func(*mover)) *mover {
	settings := "durability: disk\nview_change_timeout: 2\nstate_machine: kv"
	m := &mover{crowd: &crowd{t: t, Cluster: replicatest.StartSigned(t, replicas, settings)}}
	m.fronts = startKeyedFronts(t, m.Cluster)
	for _, f := range m.fronts {
		f.tamper = pretendCrowd
	}
	if before != nil {
		before(m)
	}

	m.client = dialKeyedFronts(t, m.Cluster, m.fronts, "admin/mover", pbftclient.AutoStreams)
	m.settle()
	takeWork(m.fronts)
	return m
}

// settle writes until the client has one stream.
func (m *mover) settle() {
	testport.Until(m.t, "the client has one stream", func() bool {
		_, err := m.client.Submit(deadline(m.t), []byte("put k 0"))
		check(m.t, err)
		return openStreams(m.fronts) == 1
	})
}

// swap increments k from 0 while an event happens, and fails the test unless that happens exactly once, in time.
func (m *mover) swap(within time.Duration, event func()) pbftclient.Result {
	m.t.Helper()
	over := make(chan struct{})
	go func() {
		defer close(over)
		event()
	}()
	time.Sleep(time.Millisecond)

	began := time.Now()
	result, err := m.client.Submit(deadline(m.t), []byte("cas k 0 1"))
	if took := time.Since(began); err != nil || string(result.Value) != "OK" || took > within {
		m.t.Errorf("got %q, %v after %v; want success within %v", result.Value, err, took, within)
	}
	<-over
	return result
}

// wantWork fails the test unless the fronts have seen exactly the given work since the last call.
func (m *mover) wantWork(want map[string]int) {
	m.t.Helper()
	if got := takeWork(m.fronts); fmt.Sprint(got) != fmt.Sprint(want) {
		m.t.Errorf("the client has caused %v, want %v", got, want)
	}
}

const beforeAnyTimeout = 900 * time.Millisecond

func TestAClientInACrowdMovesItsStreamToTheNewPrimary(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		m := newMover(t, 4, nil)
		if result := m.swap(beforeAnyTimeout, func() { m.kill(0) }); result.View != 1 {
			t.Errorf("the result names view %d, want 1", result.View)
		}
		m.wantWork(oneMove)
	})
}

func TestAMoveSurvivesWhateverGoesWrong(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for name, try := range map[string]func(*testing.T){ //maporder: each for itself
		"a read is under way": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[0].block()

			var reading sync.WaitGroup
			defer reading.Wait()
			reading.Go(func() {
				result, err := m.client.Read(deadline(t), []byte("get k"))
				if err != nil || string(result.Value) != "0" || result.Number != 0 {
					t.Errorf("got %q, %v under number %d; want an unordered read of 0", result.Value, err, result.Number)
				}
			})

			time.Sleep(10 * time.Millisecond)
			m.handOver()
			m.fronts[0].server.Stop()
			reading.Wait()
			m.wantWork(oneMove)
		},
		"the client is idle": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.handOver()
			time.Sleep(time.Second)
			m.wantWork(oneMove)
			if n := openStreams(m.fronts); n != 1 {
				t.Errorf("the client has %d streams, want 1", n)
			}
		},
		"the primary hands over and stops": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.swap(beforeAnyTimeout, func() {
				m.handOver()
				m.fronts[0].server.Stop()
			})
			time.Sleep(time.Second)
			m.wantWork(oneMove)
		},
		"the answer dies with the primary": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[0].tamperAs(func(out *wire.SessionResponse) { out.Blocks = nil })
			m.swap(beforeAnyTimeout, func() {
				time.Sleep(50 * time.Millisecond)
				m.kill(0)
			})
			m.wantWork(map[string]int{"Session": 3, "roll call": 1})
		},
		"only the connection is lost": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[0].block()
			m.swap(beforeAnyTimeout, func() {
				time.Sleep(10 * time.Millisecond)
				m.fronts[0].server.Stop()
				m.fronts[0].unblock()
				m.fronts[0].start()
			})
			m.settle()
		},
		"the primary is out of the client's reach": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.swap(1500*time.Millisecond, m.fronts[0].server.Stop)
		},
		"the successor is dead too": func(t *testing.T) {
			m := newMover(t, 7, nil)
			m.kill(1)
			m.swap(4*time.Second, func() { m.kill(0) })
		},
		"the successor has long been dead": func(t *testing.T) {
			m := newMover(t, 7, func(m *mover) { m.kill(1) })
			m.swap(4*time.Second, func() { m.kill(0) })
			if work := takeWork(m.fronts); work["GetConfiguration"] > 0 {
				t.Errorf("the client has caused %v, want no round", work)
			}
		},
		"the successor never answers the client": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[1].block()
			m.swap(2*time.Second, m.handOver)
		},
		"the successor withholds the roll call's answers": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[1].tamperAs(func(out *wire.SessionResponse) { out.Vouchers = nil })
			m.swap(4500*time.Millisecond, func() { m.kill(0) })
		},
		"the move fails while the former primary lives on": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[1].tamperAs(func(out *wire.SessionResponse) {
				for i := range out.Vouchers {
					out.Vouchers[i].View++
				}
			})
			m.handOver()
			time.Sleep(100 * time.Millisecond)

			m.fronts[0].tamperAs(func(out *wire.SessionResponse) {
				if len(out.Vouchers) > 0 {
					t.Error("the former primary still forwards vouchers")
				}
			})
			m.swap(beforeAnyTimeout, func() {})
		},
		"a backup claims to lead": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.fronts[1].tamperAs(func(out *wire.SessionResponse) {
				if out.Info != nil {
					out.Info.View = 1
				}
			})
			if result := m.swap(1500*time.Millisecond, m.fronts[0].server.Stop); result.View != 0 {
				t.Errorf("the client believes in view %d", result.View)
			}
		},
		"a backup has restarted unnoticed": func(t *testing.T) {
			m := newMover(t, 4, nil)
			m.StopReplica(2)
			m.Restart(2)
			m.WaitReady(2)
			m.fronts[2].standFor(m.Cluster, 2)
			m.swap(beforeAnyTimeout, func() { m.kill(0) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, try)
		})
	}
}
