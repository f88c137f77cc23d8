package wait

import (
	"fmt"
	"slices"
	"testing"
)

func TestEveryTaskRunsOnce(t *testing.T) {
	for _, workers := range []int{1, 3, 200} {
		runs := make([]int, 100)
		ForEach(workers, len(runs), func(_, task int) { runs[task]++ })
		if slices.Min(runs) != 1 || slices.Max(runs) != 1 {
			t.Errorf("%d workers ran the tasks %v times, want once each", workers, runs)
		}
	}
}

func TestTheErrorIsThatOfTheLowestTask(t *testing.T) {
	overtaken := make(chan struct{})
	err := TryEach(2, 100, func(_, task int) error {
		switch task {
		case 0:
			<-overtaken
		case 1:
			defer close(overtaken)
		default:
			t.Errorf("task %d began after a failure", task)
		}
		return fmt.Errorf("task %d", task)
	})
	if err == nil || err.Error() != "task 0" {
		t.Fatalf("got %v, want the error of task 0", err)
	}
}
