package offline

import (
	"bytes"
	"testing"
)

// The stages that a replica can have reached with the only batch of these tests.
const (
	missed = iota
	accepted
	prepared
	stages
)

func testimonyAt(stage int) *Testimony {
	switch stage {
	case missed:
		return &Testimony{Log: tailOf(0, 0, "")}
	case accepted:
		return &Testimony{Log: tailOf(0, 0, "a")}
	}
	return &Testimony{Log: tailOf(0, 0, "a"), Prepared: 1}
}

// This tries every combination of stages. The worst that the liars can do is to vote for everything and then deny it.
func TestExactlyTheBatchesThatCannotHaveCommittedAreRefuted(t *testing.T) {
	batch := tailOf(0, 0, "a").Batches[0]
	for _, size := range []struct{ n, f, q int }{{1, 0, 1}, {4, 1, 3}, {5, 1, 4}, {6, 1, 4}, {7, 2, 5}} {
		combinations := 1
		var voters []int
		for i := range size.n {
			combinations *= stages + 1
			voters = append(voters, i)
		}

		for combination := range combinations {
			witnesses := map[int]*Testimony{size.n: testimonyAt(missed)} // A replica without a vote does not count.
			prepares := size.f
			commits := size.f
			for i, rest := 0, combination; i < size.n; i, rest = i+1, rest/(stages+1) {
				stage := rest % (stages + 1)
				if stage < stages { // Otherwise the replica has lost its disk, and may have sent any vote.
					witnesses[i] = testimonyAt(stage)
				}
				prepares += min(stage, 1)
				commits += stage / prepared
			}

			possible := prepares >= size.n || commits >= size.q
			if Refutes(witnesses, voters, batch) == possible {
				t.Fatalf("%d voters with up to %d Prepares and %d Commits: refuted is %t", size.n, prepares, commits, possible)
			}
		}
	}
}

func TestAWitnessCannotDenyACommittedBatchThatItDoesNotList(t *testing.T) {
	ahead := &Testimony{Log: tailOf(0, 40, ""), Prepared: 40}
	if Refutes(map[int]*Testimony{0: ahead, 1: ahead, 2: ahead}, []int{0, 1, 2, 3}, TailBatch{N: 1}) {
		t.Error("the batch is refuted")
	}
}

func FuzzParseTestimony(f *testing.F) {
	f.Add((&Testimony{Log: tailOf(1, 1, "ab-d"), Prepared: 2, Executable: 2, Voters: []int{0, 63}}).Append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		if w, err := ParseTestimony(data); err == nil && !bytes.Equal(w.Append(nil), data) {
			t.Errorf("the testimony %x differs from itself", data)
		}
	})
}
