package storage

import "testing"

func TestTheMarkOfADepartureDoesNotCoverALaterOne(t *testing.T) {
	dir := t.TempDir()
	if Retired(dir, 0) {
		t.Error("an empty directory counts as retired")
	}
	if err := MarkRetired(dir, 3); err != nil {
		t.Fatal(err)
	}
	for epoch, want := range map[uint64]bool{2: true, 3: true, 4: false} {
		if got := Retired(dir, epoch); got != want {
			t.Errorf("Retired(%d) = %t after a mark for epoch 3, want %t", epoch, got, want)
		}
	}
}
