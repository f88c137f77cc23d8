package replica

import "testing"

func TestAReleasedFoundingRecordNamesItsDisk(t *testing.T) {
	const disk = "/srv/pbft-sample"
	if got := notedDisk(disk+"/data/0", "testdata/released/0.6-founded.txt"); got != disk {
		t.Errorf("the record names the disk %q, want %q", got, disk)
	}
}
