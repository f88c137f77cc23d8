package config

import "github.com/pbft-go/pbft/internal/protocol/rules"

// etcdDefaults replace the usual defaults if state_machine is etcd. That application needs timers for its leases, and
// batches that can hold etcd's largest request, which is 1.5 MiB. These values must never change, because files that
// omit them rely on them.
var etcdDefaults = map[string]string{
	rules.RulesVersionName: "2",
	"max_batch_bytes":      "2 MiB",
	"window_bytes":         "512 MiB",
	"status_budget":        "2 MiB",
}

// applyEtcdDefaults applies etcdDefaults to the keys that the file omits.
func (p *parser) applyEtcdDefaults() {
	if p.config.StateMachine != "etcd" {
		return
	}
	for _, k := range keysOf(p.config) {
		value, ok := etcdDefaults[k.name]
		if ok && p.lines[k.name] == 0 {
			_ = k.kind.read(scalar{text: value, raw: value}) // A test checks that these defaults are valid.
		}
	}
}
