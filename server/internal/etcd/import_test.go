package etcd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

func (l *lab) importPairs(compacted int64, ttls map[int64]int64, pairs ...op.Pair) error {
	_, err := Import(l.store, compacted, ttls, func(add func(op.Pair) error) error {
		for _, p := range pairs {
			if err := add(p); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		l.restart()
	}
	return err
}

func imported(name string, mod, version, lease int64) op.Pair {
	return op.Pair{Key: []byte(name), Create: 2, Mod: mod, Version: version, Lease: lease}
}

func TestAnImportFinishesAnInterruptedCompaction(t *testing.T) {
	l := newLab(t)
	err := l.importPairs(5, nil, imported("kept", 2, 1, 0), imported("gone", 2, 1, 0), imported("kept", 3, 2, 0),
		imported("gone", 4, 0, 0), imported("no past", 5, 7, 0), imported("only deleted", 5, 0, 0), imported("kept", 6, 3, 0))
	if err != nil {
		t.Fatal(err)
	}
	l.expect(op.ErrCompacted, events(4))
	if e := l.do(events(5)).Events; len(e) != 3 || e[0].Prev != nil || !e[1].Deleted() || e[2].Prev.Mod != 3 {
		t.Errorf("the events are %+v", e)
	}
	l.do(compact(l.do(request(put("new", nil, 0))).Revision))
	l.idle(60 * secondUS)
	if keys, entries := l.count(""), l.store.Keys(); keys != 3 || entries != 3+1 {
		t.Errorf("%d keys take up %d entries after the sweep, want 3 keys and the metadata", keys, entries)
	}
}

func TestImportedLeasesRunFromTheFirstOperation(t *testing.T) {
	l := newLab(t)
	if err := l.importPairs(0, map[int64]int64{7: 10}, imported("a", 2, 1, 7), imported("stray", 3, 1, 8)); err != nil {
		t.Fatal(err)
	}
	l.idle(3600 * secondUS)
	l.expect(op.ErrLeaseExists, grant(8, 5)) // Otherwise, only a restart would attach the stray key to it.
	for _, want := range []int64{2, 1} {
		if l.idle(9 * secondUS); l.count("") != want {
			t.Fatalf("there are %d keys, want %d", l.count(""), want)
		}
	}
}

func TestAnImportRefusesWhatTheStoreCannotHold(t *testing.T) {
	for want, p := range map[string]op.Pair{
		"revision 0":     imported("a", 0, 1, 0),
		"2^46":           imported("a", 1<<47, 1, 0),
		"3/4":            imported(strings.Repeat("a", 8000), 2, 1, 0),
		"which is 10000": imported(strings.Repeat("a", 20000), 2, 1, 0),
	} {
		l := newLab(t)
		l.store.SetLimit(10000)
		if err := l.importPairs(0, nil, p); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
