package storage

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// withLog returns a Storage that has nothing but the directory of its log.
func withLog(t *testing.T) (s *Storage, logDir string) {
	s = &Storage{o: Options{Dir: t.TempDir()}, disk: file.OS()}
	logDir = filepath.Join(s.o.Dir, logName)
	if err := os.Mkdir(logDir, 0o700); err != nil {
		t.Fatal(err)
	}
	return s, logDir
}

func TestAnswersOutliveATornRecordAndAreReleasedByFile(t *testing.T) {
	s, dir := withLog(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(want ...uint64) *AnswerLog {
		t.Helper()
		l, all, err := s.OpenAnswers()
		check(err)
		if got := slices.Sorted(maps.Keys(all)); !slices.Equal(got, want) {
			t.Fatalf("the log has the batches %v, want %v", got, want)
		}
		return l
	}
	add := func(l *AnswerLog, n uint64) {
		l.Add(&Answers{N: n, Blocks: []uint64{n, 7}})
		check(l.Flush())
	}
	l := open()
	add(l, 1)
	add(l, 2)
	check(l.Close())
	check(os.Truncate(filepath.Join(dir, answersNames[0]), 100))

	l = open(1)
	add(l, 2)
	add(l, 3)
	check(l.Release(2))
	add(l, 4)
	check(l.Release(2)) // the first file still has batch 3
	check(l.Close())

	l = open(1, 2, 3, 4)
	check(l.Release(3))
	add(l, 5)
	check(l.Close())

	l = open(4, 5)
	add(l, 6)
	l.Add(&Answers{N: 7})
	check(l.DropAbove(5))
	add(l, 8)
	check(l.Close())
	check(open(4, 5, 8).Close())
}

func TestDamagedEffectsAreReadUpToTheDamage(t *testing.T) {
	s, dir := withLog(t)
	if err := s.WriteEffects([]Effects{{N: 1, Data: []byte("one")}, {N: 2, Data: []byte("two")}}); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(dir, effectsName)
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-5] ^= 1
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if list, err := s.ReadEffects(); err == nil || len(list) != 1 || string(list[0].Data) != "one" {
		t.Errorf("got %v, %v, want the first record and an error", list, err)
	}
}
