package sha256pair

import (
	"bytes"
	"fmt"
	"math/rand"
	"testing"
)

// ways holds the implementations of SumAll that this processor can run.
var ways = map[string]func([][32]byte, *messages){
	"SumAll": func(sums [][32]byte, m *messages) { SumAll(sums, m.prefix, m.heads, m.bodies) },
	"pairs":  sumPairs[[32]byte],
}

func checkAll(t *testing.T, m *messages) {
	t.Helper()
	for name, sum := range ways {
		sums := make([][32]byte, len(m.bodies))
		sum(sums, m)
		for i, body := range m.bodies {
			start := bytes.Clone(m.prefix)
			if m.heads != nil {
				start = append(start, m.heads[i]...)
			}
			if sums[i] != reference(start, body) {
				t.Fatalf("%s: message %d of %d, with a %d-byte prefix and a %d-byte body, has the wrong sum",
					name, i, len(sums), len(start), len(body))
			}
		}
	}
}

func TestEveryLengthAmongOthersHashesAsItDoesAlone(t *testing.T) {
	data := random(1, 2000)
	for prefix := range blockSize + 1 {
		m := messages{prefix: data[1000:][:prefix]}
		for size := range 5 * blockSize {
			m.bodies = append(m.bodies, data[size:][:size])
		}
		checkAll(t, &m)
	}
}

func TestAnyNumberOfMessagesHashAsTheyDoAlone(t *testing.T) {
	data, r := random(2, 200<<10), rand.New(rand.NewSource(3))
	part := func(most int) []byte { return data[r.Intn(1000):][:r.Intn(most+1)] }
	for round := range 600 {
		m := messages{prefix: part(48)}
		for range round % 30 {
			m.heads = append(m.heads, part(16))
			m.bodies = append(m.bodies, part(1<<r.Intn(17)))
		}
		checkAll(t, &m)
	}
}

func TestSumAllAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(100, func() {
		var sums [3][32]byte
		var data [200]byte
		SumAll(sums[:], data[:44], [][]byte{data[:2], data[:1], nil}, [][]byte{data[:], data[:70], nil})
	}); n != 0 {
		t.Errorf("%v allocations, want none", n)
	}
}

func TestAPrefixLongerThanOneBlockPanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("a prefix of 65 bytes was accepted")
		}
	}()
	SumAll(make([][32]byte, 2), make([]byte, 60), [][]byte{nil, make([]byte, 5)}, make([][]byte, 2))
}

func BenchmarkSumAll(b *testing.B) {
	for _, c := range []struct{ count, size int }{
		{1, 16 << 10}, {2, 64}, {2, 16 << 10}, {32, 64}, {32, 512}, {32, 4 << 10},
	} {
		m, sums := messages{prefix: random(1, 44)}, make([][32]byte, c.count)
		for i := range c.count {
			m.bodies = append(m.bodies, random(int64(i), c.size))
		}
		for name, sum := range ways {
			b.Run(fmt.Sprintf("%dx%d/%s", c.count, c.size, name), func(b *testing.B) {
				b.SetBytes(int64(c.count * c.size))
				for b.Loop() {
					sum(sums, &m)
				}
			})
		}
	}
}
