//go:build !quick

package liar_test

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pbft-go/pbft/client/internal/liar"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// rivals copy only additions. A copy of a lock's operations would really take or release the lock.
var rivals = &liar.Rivals{
	Harmless: []byte("get ~"),
	Copies: func(text []byte) bool {
		op, err := kvop.Parse(text)
		return err == nil && op.Verb == kvop.Add
	},
}

// books holds all that the callers of kv have been told. The replicas run the store that pbftd runs, which records
// nothing for the test, so the truth is read from the log at the end.
type books struct {
	mu      sync.Mutex
	highest map[string]int64 // highest holds the highest value that a call has returned for each key.
	sums    []claim[int64]   // sums holds the results of additions, with their amounts.
	values  []claim[string]  // values holds the results of gets, with their keys.
	fences  []claim[string]  // fences holds the fencing numbers, with their tokens, in the order of the holders.
	held    bool

	chronicles []chronicle
}

// A claim is a number that a client has returned.
type claim[T any] struct {
	about  T
	number int64
}

// floor returns the least value that a get may return if it begins now.
func (b *books) floor(key string) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.highest[key]
}

func (b *books) noteSum(key string, amount, sum int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.highest[key] = max(b.highest[key], sum)
	b.sums = append(b.sums, claim[int64]{about: amount, number: sum})
}

// noteValue records the result of a get, which is 0 for an absent key.
func (b *books) noteValue(key string, value int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.highest[key] = max(b.highest[key], value)
	b.values = append(b.values, claim[string]{about: key, number: value})
}

// hold records that a caller has the lock while it does some work.
func (b *books) hold(token string, fence int64, work func() error) error {
	b.mu.Lock()
	earlier, wasHeld := b.fences, b.held
	b.fences = append(b.fences, claim[string]{about: token, number: fence})
	b.held = true
	b.mu.Unlock()

	if n := len(earlier); n > 0 && (wasHeld || fence <= earlier[n-1].number) {
		return falsehood("the lock has gone from %v (still held: %t) to the fence %d", earlier[n-1], wasHeld, fence)
	}
	err := work()

	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = false
	return err
}

// A storeHistory holds the numbers that kv has really computed, by what books records them with.
type storeHistory struct {
	sums   map[int64][]int64
	values map[string][]int64
	fences map[string][]int64

	changes map[string][]string // changes holds the history of each key that is added to.
}

// readHistory reads the whole log through a client that hears no lies.
func readHistory(ctx context.Context, honest *pbftclient.Client) (h storeHistory, _ error) {
	const last = "put end now"
	if _, err := honest.Submit(ctx, []byte(last)); err != nil {
		return h, err
	}

	h = storeHistory{sums: map[int64][]int64{}, values: map[string][]int64{}, fences: map[string][]int64{}}
	h.changes = map[string][]string{}
	for e, err := range honest.ResumeLog(ctx, "") {
		if err != nil || string(e.Op) == last {
			return h, err
		}
		h.add(e)
	}
	return h, ctx.Err()
}

func (h storeHistory) add(e pbftclient.Entry) {
	var result kvop.Result
	op, err := kvop.Parse(e.Op)
	if err != nil || json.Unmarshal(e.Result, &result) != nil || result.Status != kvop.OK {
		return
	}
	number := func(text kvop.Data) int64 { return must(strconv.ParseInt(string(text), 10, 64)) }

	switch {
	case op.Verb == kvop.Add:
		sum := number(result.Value)
		h.values[string(op.Key)] = append(h.values[string(op.Key)], sum)
		h.changes[string(op.Key)] = append(h.changes[string(op.Key)], describeChange(e.Client, e.Number, result.Value))
		if !strings.Contains(e.Client, "/twin-") {
			h.sums[op.Amount] = append(h.sums[op.Amount], sum)
		}
	case len(op.Steps) == 2 && string(op.Steps[0].Key) == lockKey:
		token := string(op.Steps[0].Value)
		h.fences[token] = append(h.fences[token], number(result.Values[1]))
	}
}

// audit checks every result against the history. All calls must have ended.
func (b *books) audit(h storeHistory) error {
	for _, c := range b.sums {
		if got := h.sums[c.about]; !slices.Equal(got, []int64{c.number}) {
			return falsehood("adding %d has returned %d, but its executions have returned %d", c.about, c.number, got)
		}
	}
	for _, c := range b.values {
		if c.number != 0 && !slices.Contains(h.values[c.about], c.number) {
			return falsehood("a get of %s has returned %d, which that key has never had", c.about, c.number)
		}
	}
	for _, c := range b.fences {
		if got := h.fences[c.about]; !slices.Equal(got, []int64{c.number}) {
			return falsehood("the token %q has got the fence %d, but its executions have %d", c.about, c.number, got)
		}
	}
	return b.auditChronicles(h)
}
