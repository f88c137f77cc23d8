package wait

import (
	"testing"
	"time"
)

func TestOnlyALastingProblemExhaustsItsGrace(t *testing.T) {
	for _, tt := range []struct {
		name  string
		times int
		every time.Duration
		want  bool
	}{
		{"a burst", 1000, time.Millisecond, false},
		{"nine seconds", 10, time.Second, false},
		{"ten seconds", 11, time.Second, true},
		{"a few brief problems", 4, 20 * time.Second, false},
		{"a problem that keeps coming back", 6, 20 * time.Second, true},
		{"a rare problem", 100, time.Minute, false},
	} {
		var g Grace
		now, over := time.Now(), false
		for range tt.times {
			_, over = g.Note(now)
			now = now.Add(tt.every)
		}
		if over != tt.want {
			t.Errorf("%s: over is %t, want %t", tt.name, over, tt.want)
		}
	}
}
