package etcd

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// afterCollection collects garbage, and returns one of the runtime's metrics.
func afterCollection(name string) int {
	runtime.GC()
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return int(samples[0].Value.Uint64())
}

func TestTheGarbageCollectorDoesNotVisitEachKeyOfTheIndex(t *testing.T) {
	const keys = 100_000
	scanned, objects := afterCollection("/gc/scan/heap:bytes"), afterCollection("/gc/heap/objects:objects")
	var x index
	for i := range int64(keys) {
		x.add(fmt.Appendf(nil, "%032d", i), ordinalAt(op.After(i)), func(item) {})
	}
	scanned = afterCollection("/gc/scan/heap:bytes") - scanned
	objects = afterCollection("/gc/heap/objects:objects") - objects
	if scanned > 16*keys || objects > keys/4 {
		t.Errorf("for %d keys, a collection scans %d bytes and marks %d objects, want at most %d and %d",
			keys, scanned, objects, 16*keys, keys/4)
	}
	runtime.KeepAlive(&x)
}

func TestALeafDoesNotAccumulateRemovedKeys(t *testing.T) {
	var n node
	name := func(i int) []byte { return fmt.Appendf(nil, "%0*d", maxPackedKey, i) }
	const keys = 2000
	for i := range keys {
		if n.insertItem(n.size(), name(i)); n.size() == fanout {
			n.removeItem(0)
		}
	}
	for ; n.size() > 0; n.removeItem(0) {
		if got, want := n.key(0), name(keys-n.size()); got != string(want) {
			t.Fatalf("the first key is %q, want %q", got, want)
		}
		if n.packed.Cap() > n.size()<<10 {
			t.Fatalf("%d keys occupy %d bytes, want at most 1 KiB each", n.size(), n.packed.Cap())
		}
	}
}
