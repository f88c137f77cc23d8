package request

import (
	"math"
	"testing"
	"time"
)

func TestAReportOfAWaitKeepsItsEncodingAndIsNoTime(t *testing.T) {
	const sample = 0x7ff9000000000ed8 // This is the example in docs/internals/encoding.md.
	if got := EncodeWait(3800 * time.Millisecond); got != sample || !math.IsNaN(math.Float64frombits(got)) {
		t.Errorf("3.8 s is encoded as %#x, want the NaN %#x", got, uint64(sample))
	}
	if took, ok := DecodeWait(sample); !ok || took != 3800*time.Millisecond {
		t.Errorf("the sample is decoded as %v, %t, want 3.8 s", took, ok)
	}
	if took, ok := DecodeWait(EncodeWait(math.MaxInt64)); !ok || took != math.MaxUint32*time.Millisecond {
		t.Errorf("an endless wait is decoded as %v, %t, want the longest that fits", took, ok)
	}

	for _, other := range []uint64{NoClientTime, 0, math.Float64bits(1.8e9), sample | 1<<32, sample | 1<<63} {
		if took, ok := DecodeWait(other); ok {
			t.Errorf("%#x is taken for a wait of %v", other, took)
		}
	}
}
