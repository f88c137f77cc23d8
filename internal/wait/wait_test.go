package wait

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testport"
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
