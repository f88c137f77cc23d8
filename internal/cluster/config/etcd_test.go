package config

import "testing"

func TestTheEtcdApplicationHasDefaultsOfItsOwn(t *testing.T) {
	c, err := Parse("f", []byte(nodesOnly(4)+"state_machine: etcd\n"))
	if err != nil {
		t.Fatal(err)
	}
	if c.RulesVersion != 2 || c.MaxOperationBytes() < 3<<19 {
		t.Errorf("rules_version is %d and an operation may have %d bytes, want 2 and at least 1.5 MiB",
			c.RulesVersion, c.MaxOperationBytes())
	}
	c, err = Parse("f", []byte(nodesOnly(4)+"state_machine: etcd\nmax_batch_bytes: 512 KiB\n"))
	if err != nil || c.MaxBatchBytes != 512<<10 {
		t.Errorf("the file's own max_batch_bytes was not kept (error: %v)", err)
	}
}
