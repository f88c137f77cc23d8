package membership

import "testing"

func TestAConfigurationIsParsedOnlyIfItDiffersFromTheLast(t *testing.T) {
	file := fileOf(t, "abcd")
	var memo Memo
	read := func(cluster byte, epoch uint64) *claim {
		x := ConfigurationOf(file)
		x.Epoch = epoch
		x.Members = []uint32{0, 1, 2, 3}
		id := file.ClusterID
		id[0] += cluster

		cl, err := memo.readClaim(id[:], x)
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}

	if first, second := read(0, 1), read(0, 1); first != second {
		t.Error("the same configuration was parsed twice")
	}
	if cl := read(0, 2); cl.epoch != 2 {
		t.Errorf("got epoch %d, want 2", cl.epoch)
	}
	if cl := read(1, 2); cl.id == file.ClusterID {
		t.Error("the claim of another cluster has this cluster's id")
	}
}
