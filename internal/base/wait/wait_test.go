package wait

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestEveryKeepsItsIntervalUntilTheContextEnds(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 22*time.Second)
		defer cancel()
		began := time.Now()
		var starts []float64
		var slept []bool
		Every(ctx, 10*time.Second, func() {
			starts = append(starts, time.Since(began).Seconds())
			slept = append(slept, Sleep(ctx, 3*time.Second))
		})
		if !slices.Equal(starts, []float64{0, 10, 20}) || !slices.Equal(slept, []bool{true, true, false}) {
			t.Errorf("the calls began at %v and Sleep reported %v, want [0 10 20] and [true true false]", starts, slept)
		}
	})
}

func TestUnheardRingsCountAsOne(t *testing.T) {
	bell := NewBell()
	for range 2 {
		if len(bell) != 0 {
			t.Fatal("the bell sounds although nobody has rung it")
		}
		bell.Ring()
		bell.Ring()
		if len(bell) != 1 {
			t.Fatalf("two rings woke the listener %d times, want once", len(bell))
		}
		<-bell
	}
}

func TestBackoffDoublesUpToItsMaximumUntilItIsReset(t *testing.T) {
	b := Backoff{First: 2, Max: 11}
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	got = append(got, b.Next())
	if want := []time.Duration{2, 4, 8, 11, 11, 2}; !slices.Equal(got, want) {
		t.Errorf("the pauses are %v, want %v", got, want)
	}
}
