package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestOutboxIsCutIntoMessages(t *testing.T) {
	o := newOutbox(new(atomic.Int64))
	for i := range 3 {
		o.addBlock(wire.Block{N: uint64(i),
			Results: []request.Result{{Status: request.StatusOK, Value: make([]byte, responseBytes*2/3)}}})
	}
	o.addBlock(wire.Block{N: 3,
		Results: []request.Result{{Status: request.StatusOK, Value: make([]byte, 2*responseBytes)}}})
	for range wire.MaxItems + 1 {
		o.addRefusal(wire.Refusal{Message: "no"})
	}
	o.addSingle(wire.Single{Result: request.Result{Status: request.StatusOK}})
	o.addInfo(&wire.ServerInfo{Index: 1})
	messages, err := o.take()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range messages {
		check := parsed(t, m)
		got = append(got, fmt.Sprint(check.Info != nil, len(check.Blocks), len(check.Refusals), len(check.Singles)))
		o.release(m)
	}
	want := []string{"true 1 0 0", "false 1 0 0", "false 1 0 0", "false 1 0 0", "false 0 4096 0", "false 0 1 1"}
	if !slices.Equal(got, want) || o.bytes != 0 {
		t.Errorf("the info, blocks, refusals and singles per message are %q, want %q; %d bytes are left, want 0",
			got, want, o.bytes)
	}
	if messages, err := o.take(); len(messages) > 0 || err != nil {
		t.Errorf("the second take returned %v, %v; want nothing", messages, err)
	}
}

// parsed returns a message from the outbox as a client sees it.
func parsed(t *testing.T, parts [][]byte) *wire.SessionResponse {
	t.Helper()
	var r wire.SessionResponse
	if err := r.Parse(bytes.Join(parts, nil)); err != nil {
		t.Fatal(err)
	}
	return &r
}

func TestAnItemNeverExceedsItsReportedSize(t *testing.T) {
	for _, n := range []int{0, 1, 100, 10_000} {
		value := make([]byte, n)
		result := request.Result{N: math.MaxUint64, Number: request.MaxNumber, Status: request.StatusNotExecuted,
			Value: value}
		block := wire.Block{Handle: math.MaxUint32, N: math.MaxUint64, View: math.MaxUint64, Digest: crypto.Digest{1},
			Results: []request.Result{result, {Tombstone: true, Size: math.MaxUint64}}}
		single := wire.Single{Handle: math.MaxUint32, View: math.MaxUint64, Client: strings.Repeat("c", 64),
			Session: math.MaxUint64, Replica: math.MaxUint16, Result: result}
		refusal := wire.Refusal{Handle: math.MaxUint32, First: math.MaxUint64, Last: math.MaxUint64, Reason: 9,
			Message: string(value), RetryAfter: time.Hour}
		for _, x := range []struct {
			name string
			size int
			item wire.SessionResponse
		}{
			{"block", blockSize(&block), wire.SessionResponse{Blocks: []wire.Block{block}}},
			{"single", singleSize(&single), wire.SessionResponse{Singles: []wire.Single{single}}},
			{"refusal", refusalSize(&refusal), wire.SessionResponse{Refusals: []wire.Refusal{refusal}}},
		} {
			if got := len(x.item.Append(nil)); got > x.size {
				t.Errorf("a %s with a value of %d bytes takes %d bytes, want at most %d", x.name, n, got, x.size)
			}
		}
	}
}

func TestRefusalTextIsBounded(t *testing.T) {
	o := newOutbox(new(atomic.Int64))
	o.addRefusal(wire.Refusal{Message: strings.Repeat("é", maxRefusalText)})
	messages, _ := o.take()
	m := parsed(t, messages[0]).Refusals[0].Message
	if len(m) > maxRefusalText+len("…") || strings.Trim(m, "é") != "…" {
		t.Errorf("the message has %d bytes and ends in %q, want it cut at a character boundary within the limit",
			len(m), m[len(m)-4:])
	}
}

func TestOutboxKeepsTheFirstError(t *testing.T) {
	o := newOutbox(new(atomic.Int64))
	first := errors.New("first")
	o.fail(first)
	o.fail(errors.New("second"))
	o.addSingle(wire.Single{})
	messages, err := o.take()
	if !errors.Is(err, first) || len(messages) > 0 {
		t.Errorf("take returned the error %v and the messages %v, want only the first error", err, messages)
	}
}

func TestStreamsThatAreNotReadLeaveRoomForOthers(t *testing.T) {
	var all atomic.Int64
	result := []request.Result{{Status: request.StatusOK, Value: make([]byte, responseBytes)}}
	var stuck []*outbox
	for range 100 {
		o := newOutbox(&all)
		stuck = append(stuck, o)
		for o.cause() == nil && o.bytes < outboxBytes-2*responseBytes {
			o.addBlock(wire.Block{Results: result})
		}
	}
	if all.Load() > maxOutboxes {
		t.Errorf("%d bytes are queued, want at most %d", all.Load(), maxOutboxes)
	}
	o := newOutbox(&all)
	o.addBlock(wire.Block{Results: []request.Result{{Status: request.StatusOK, Value: make([]byte, 1000)}}})
	if err := o.cause(); err != nil {
		t.Errorf("the stream of a client that reads was closed: %v", err)
	}
	for _, o := range append(stuck, o) {
		o.ended(errors.New("over"))
	}
	if n := all.Load(); n != 0 {
		t.Errorf("ended streams still hold %d bytes", n)
	}
}

func TestSmallAnswerAfterALargeOneAllocatesLittle(t *testing.T) {
	o := newOutbox(new(atomic.Int64))
	for _, size := range []int{1 << 20, 10} {
		o.addSingle(wire.Single{Result: request.Result{Value: make([]byte, size)}})
		messages, err := o.take()
		if err != nil {
			t.Fatal(err)
		}
		if got := cap(messages[0][0]); got < size || got > size+64<<10 {
			t.Errorf("an answer of %d bytes got a buffer of %d", size, got)
		}
	}
}
