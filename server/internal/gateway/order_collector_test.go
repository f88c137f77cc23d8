package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

var testCluster = crypto.ClusterID{1}

// say returns the given replica's reply to request 7 of client "a" under session 5.
func say(replica message.ReplicaID, s request.Status, value string) *message.Reply {
	r := request.Result{N: 3, Number: 7, Status: s, Value: []byte(value)}
	if s == request.StatusExpired || s == request.StatusNotExecuted {
		r.N = 0
	}
	return &message.Reply{Client: "a", Session: 5, Replica: replica, Result: r}
}

func tombstone(replica message.ReplicaID, value string) *message.Reply {
	m := say(replica, request.StatusOK, "")
	m.Result.Value, m.Result.Tombstone = nil, true
	m.Result.Digest, m.Result.Size = testCluster.ValueDigest([]byte(value)), uint64(len(value))
	return m
}

func TestCollector(t *testing.T) {
	const ok, rejected, missing = request.StatusOK, request.StatusRejected, request.StatusNotExecuted
	other := say(1, ok, "x")
	other.Session = 6
	late := say(1, ok, "x")
	late.Result.N = 4
	larger := tombstone(1, "x")
	larger.Result.Size++
	unknown := say(1, ok, "x")
	unknown.Result.Status = 9
	for _, c := range []struct {
		name    string
		session uint64
		query   bool
		in      []*message.Reply
		want    string // want is "" if there is no agreement.
	}{
		{"two of four", 5, false, []*message.Reply{say(0, ok, "x"), say(3, ok, "x")}, "5 OK x [0 3]"},
		{"one twice", 5, false, []*message.Reply{say(0, ok, "x"), say(0, ok, "x")}, ""},
		{"different values", 5, false, []*message.Reply{say(0, ok, "x"), say(1, ok, "y")}, ""},
		{"different numbers", 5, false, []*message.Reply{say(0, ok, "x"), late}, ""},
		{"another session", 5, false, []*message.Reply{say(0, ok, "x"), other}, ""},
		{"any session, but not two", 0, true, []*message.Reply{say(0, ok, "x"), other}, ""},
		{"any session", 0, true, []*message.Reply{other, say(0, ok, "x"), say(2, ok, "x")}, "5 OK x [0 2]"},
		{"no such replica", 5, false, []*message.Reply{say(0, ok, "x"), say(4, ok, "x")}, ""},
		{"no such status", 5, false, []*message.Reply{say(0, ok, "x"), unknown}, ""},
		{"rejected", 5, false, []*message.Reply{say(0, rejected, ""), say(1, rejected, "")}, "5 REJECTED  [0 1]"},
		{"any session, beside a refused request", 0, true,
			[]*message.Reply{say(0, rejected, ""), say(1, rejected, ""), say(1, ok, "x"), say(0, ok, "x")}, "5 OK x [1 0]"},
		{"not executed is not a final answer", 5, false, []*message.Reply{say(0, missing, ""), say(1, missing, "")}, ""},
		{"two that have not executed it may lag", 5, true, []*message.Reply{say(0, missing, ""), say(1, missing, "")}, ""},
		{"a quorum answers a query", 5, true, []*message.Reply{say(0, missing, ""), say(1, missing, ""), say(2, missing, "")},
			"5 NOT_EXECUTED  [0 1 2]"},
		{"tombstone with another size", 5, false, []*message.Reply{tombstone(0, "x"), larger}, ""},
		{"a newer reply replaces an older one", 5, true,
			[]*message.Reply{say(0, missing, ""), say(0, ok, "x"), say(1, missing, ""), say(2, ok, "x")}, "5 OK x [0 2]"},
		{"value beats tombstone", 5, false, []*message.Reply{tombstone(0, "x"), say(1, ok, "x")}, "5 OK x [0 1]"},
		{"tombstone after value", 5, false, []*message.Reply{say(1, ok, "x"), tombstone(0, "x")}, "5 OK x [1 0]"},
		{"tombstones alone", 5, false, []*message.Reply{tombstone(0, "x"), tombstone(1, "x")}, "5 OK tombstone of 1 [0 1]"},
		{"tombstone of another value", 5, false, []*message.Reply{tombstone(0, "y"), say(1, ok, "x")}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := newCollector(testCluster, 4, 4)
			w, _ := k.wait("a", c.session, 7, c.query)
			for _, m := range c.in {
				k.deliver(m)
			}
			got := ""
			select {
			case a := <-w.done:
				got = fmt.Sprintf("%d %v %s %v", a.session, a.result.Status, a.result.Value, a.replicas)
				if a.result.Tombstone {
					got = fmt.Sprintf("%d %v tombstone of %d %v", a.session, a.result.Status, a.result.Size, a.replicas)
				}
			default:
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			k.leave(w)
			k.leave(w)
			if k.waiting() != 0 || k.values != 0 || len(k.waiters) != 0 {
				t.Errorf("left behind: %d callers, %d bytes, %d keys", k.waiting(), k.values, len(k.waiters))
			}
		})
	}
}

func TestCollectorAnswersEverybodyWhoWaits(t *testing.T) {
	k := newCollector(testCluster, 4, 4)
	var all []*waiter
	for range 5 {
		w, _ := k.wait("a", 5, 7, false)
		all = append(all, w)
	}
	odd, _ := k.wait("a", 6, 7, false)
	k.deliver(say(0, request.StatusOK, "x"))
	k.deliver(say(1, request.StatusOK, "x"))
	for i, w := range all {
		if len(w.done) != 1 {
			t.Errorf("caller %d has no answer", i)
		}
	}
	if len(odd.done) != 0 || k.waiting() != 1 {
		t.Errorf("%d callers are still waiting, want only the one with another session", k.waiting())
	}
}

// A group may begin to wait for a number just after it has won it, and hear first of a later group that has lost it.
func TestAnotherGroupsRejectionDoesNotSayWhoHasUsedANumber(t *testing.T) {
	const own, other = 5, 6
	for _, test := range []struct {
		name     string
		session  uint64
		status   request.Status
		answered bool
	}{
		{"the group has won", own, request.StatusOK, true},
		{"the group has lost", own, request.StatusRejected, true},
		{"the group's number was closed", own, request.StatusExpired, true},
		{"another has won", other, request.StatusOK, true},
		{"another has lost", other, request.StatusRejected, false},
		{"another came after the number was closed", other, request.StatusExpired, false},
	} {
		c := newCollector(testCluster, 4, 4)
		w, _ := c.waitLocally(waitKey{client: "a", number: 7}, own)
		c.announce("a", test.session, []request.Result{{N: 3, Number: 7, Status: test.status}})

		if answered := len(w.done) > 0; answered != test.answered {
			t.Errorf("%s: answered is %v, want %v", test.name, answered, test.answered)
		}
	}
}

func TestCollectorCopiesWhatItKeeps(t *testing.T) {
	k := newCollector(testCluster, 4, 4)
	w, _ := k.wait("a", 5, 7, false)
	m := say(0, request.StatusOK, "x")
	k.deliver(m)
	m.Result.Value[0] = 'y' // The transport reuses the frame's memory.
	k.deliver(say(1, request.StatusOK, "x"))
	if a := <-w.done; string(a.result.Value) != "x" {
		t.Errorf("got the value %q, want x", a.result.Value)
	}
}

func TestCollectorKeepsDigestsOnlyWhereTooMuchIsHeld(t *testing.T) {
	k := newCollector(testCluster, 4, 4)
	k.values = maxWaitingValues
	k.held[0], k.held[1] = maxWaitingValues/4, maxWaitingValues/4
	w, _ := k.wait("a", 5, 7, false)
	k.deliver(say(0, request.StatusOK, "x"))
	k.deliver(say(1, request.StatusOK, "x"))
	if a := <-w.done; !a.result.Tombstone || a.result.Size != 1 ||
		a.result.Digest != testCluster.ValueDigest([]byte("x")) {
		t.Errorf("got %+v, want a tombstone with the result's size and digest", a.result)
	}
}

func TestALiarsResultsDisplaceNoOthers(t *testing.T) {
	k := newCollector(testCluster, 4, 4)
	large := strings.Repeat("x", maxWaitingValues/8)
	for client := range 16 {
		lie := say(3, request.StatusOK, large)
		lie.Client = fmt.Sprint(client)
		k.wait(lie.Client, 5, 7, false)
		k.deliver(lie)
	}
	if k.values > maxWaitingValues {
		t.Errorf("one replica has %d bytes queued, want at most %d", k.values, maxWaitingValues)
	}
	w, _ := k.wait("a", 5, 7, false)
	k.deliver(say(0, request.StatusOK, "41"))
	k.deliver(say(1, request.StatusOK, "41"))
	if a := <-w.done; string(a.result.Value) != "41" {
		t.Errorf("the caller got %+v, want the full result", a.result)
	}
}

func TestCollectorIsBounded(t *testing.T) {
	k := newCollector(testCluster, 4, 4)
	for i := range maxSameWaiters {
		if _, ok := k.wait("a", 5, 7, false); !ok {
			t.Fatalf("caller %d of one request is refused", i)
		}
	}
	if _, ok := k.wait("a", 5, 7, false); ok {
		t.Error("too many callers were accepted for one request")
	}
	for i := maxSameWaiters; i < maxWaiters; i++ {
		if _, ok := k.wait("a", 5, uint64(i), false); !ok {
			t.Fatalf("caller %d is refused", i)
		}
	}
	if _, ok := k.wait("b", 5, 7, false); ok {
		t.Error("more than maxWaiters callers were accepted")
	}
}
