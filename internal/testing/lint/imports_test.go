package lint_test

import (
	"os"
	"regexp"
	"testing"
)

// shared lists the packages that any package may import. They hold the protocol's common limits, the rules for when to
// believe replicas, the choice of whom to evict at a shared limit, the sharing of time, waiting, the escaping of text,
// sockets, and the types of requests, results and vouchers.
var shared = []string{
	"internal/protocol/quorum", "internal/base/evict", "internal/base/escape", "internal/replica/cputime",
	"internal/protocol", "internal/protocol/request", "internal/base/rawconn", "internal/protocol/voucher", "internal/base/wait",
}

// mayImport lists, for each package, the packages of this module that it may import. The pattern x/... matches x and
// everything below it, and an exact key takes precedence over a pattern.
//
// Imports run one way, from the two programs down to crypto. Only packages that speak protobuf import gen. Client and
// server code meet only in the programs, in test clusters and in the file format of server/backup. Test files may
// import anything.
var mayImport = map[string][]string{
	"client": {"internal/cmd/cli", "internal/cmd/pbft"},
	"client/pbftbackup": {
		"internal/history/archive",
		"client/pbftclient", "config", "crypto", "gen/...", "internal/client/clusterview", "server/backup", "server/message",
	},
	"client/pbftclient": {
		"internal/cluster/founding",
		"internal/history/signedanswer",
		"internal/history/evidence",
		"config", "crypto", "gen/...", "internal/client/clusterview", "internal/history/feed", "internal/client/health", "internal/client/dump",
		"internal/cluster/keys", "internal/cluster/membership", "internal/protocol/rules", "internal/cluster/epochproof", "wire/...",
	},
	"cmd/pbft":                      {"internal/cmd/cli", "internal/cmd/pbft"},
	"cmd/pbftd":                     {"internal/cmd/cli", "internal/cmd/demo", "internal/cmd/pbftd"},
	"config":                        {"crypto", "internal/protocol/rules"},
	"crypto":                        {"crypto/sha256pair"},
	"crypto/sha256pair":             {},
	"docs":                          {},
	"examples/ledger":               {"server/pbftd", "server/statemachine"},
	"gen/...":                       {},
	"internal/protocol/quorum":      {},
	"internal/describe":             {"server/message"},
	"internal/replica/flow":         {},
	"internal/numbers":              {},
	"internal/history/signedanswer": {"crypto", "gen/...", "internal/history/feed", "internal/cluster/epochproof"},
	"internal/replica/apps": {
		"internal/etcd/op",
		"internal/etcd/app", "internal/protocol/rules", "server/statemachine", "server/statemachine/kv",
		"server/statemachine/log",
	},
	"internal/history/archive": {"crypto", "internal/protocol/rules", "server/message", "server/statemachine"},
	"internal/replica/backend": {
		"internal/cluster/epochproof", "server/message",
		"crypto", "gen/...", "internal/history/feed", "server/consensus", "server/execution", "wire/...",
	},
	"internal/client/clusterview": {"config", "gen/...", "internal/history/evidence", "internal/cluster/membership"},
	"internal/cmd/bench":          {"client/pbftclient", "gen/...", "internal/cmd/cli", "internal/cmd/plot"},
	"internal/cmd/cli":            {"config", "internal/protocol/rules"},
	"internal/testing/clitest":    {},
	"internal/cmd/configfile":     {"config"},
	"internal/cmd/demo": {
		"client/pbftclient", "config", "crypto", "internal/replica/apps", "internal/cmd/cli", "internal/frontend/etcdproxy",
		"internal/frontend/ui", "internal/etcd/op", "internal/cluster/keys", "internal/replica/demofault", "internal/protocol/rules",
	},
	"internal/frontend/etcdproxy": {
		"client/pbftclient", "config", "internal/etcd/op", "wire/oneport",
		"internal/base/localhttp", "server/gateway",
	},
	"internal/cmd/pbft": {
		"internal/cmd/configfile",
		"internal/cluster/founding",
		"internal/history/evidence",
		"internal/base/localhttp",
		"client/pbftbackup", "client/pbftclient", "config", "crypto", "gen/...", "internal/client/clusterview",
		"internal/cmd/bench", "internal/cmd/cli", "internal/frontend/etcdproxy", "internal/frontend/proxy", "internal/frontend/ui",
		"internal/etcd/op", "internal/history/feed", "internal/client/dump", "internal/cluster/keys", "internal/cluster/membership",
		"internal/protocol/rules", "internal/cluster/epochproof", "server/backup", "server/message", "wire/...",
	},
	"internal/cmd/pbftd": {
		"internal/cmd/configfile", "server/message", "server/storage/file",
		"internal/etcd/snapshot",
		"internal/base/localhttp",
		"config", "crypto", "internal/replica/apps", "internal/cmd/cli", "internal/replica/determinism", "internal/cluster/founding",
		"internal/cluster/keys", "internal/cluster/membership", "internal/protocol/rules", "internal/cluster/epochproof", "server/backup",
		"server/execution", "server/logqueue", "server/replica", "server/statemachine/...", "server/storage",
	},
	"internal/frontend/proxy": {
		"internal/history/signedanswer",
		"client/pbftclient", "config", "crypto", "gen/...", "internal/replica/backend", "internal/history/feed", "server/consensus",
		"server/gateway", "server/message", "wire/...",
	},
	"internal/frontend/ui": {
		"internal/base/localhttp",
		"client/pbftclient", "gen/...", "internal/client/clusterview", "internal/etcd/op", "internal/history/feed", "internal/client/health",
		"internal/cluster/membership", "wire",
	},
	"internal/replica/cputime":     {},
	"internal/base/evict":          {},
	"internal/replica/determinism": {"internal/protocol/rules", "server/statemachine"},
	"internal/history/evidence": {
		"crypto", "gen/...", "internal/history/signedanswer", "internal/cluster/membership", "internal/cluster/epochproof", "server/message",
	},
	"internal/base/escape": {},
	"internal/etcd/snapshot": {
		"crypto", "internal/etcd/app", "internal/etcd/op", "server/statemachine",
	},
	"internal/etcd/app":         {"internal/etcd/op", "server/statemachine"},
	"internal/etcd/op":          {},
	"internal/history/feed":     {"crypto"},
	"internal/cluster/founding": {"config", "crypto", "internal/cluster/keys", "internal/protocol/rules"},
	"internal/client/health": {
		"internal/history/evidence",
		"gen/...", "internal/history/archive", "internal/client/clusterview", "internal/cluster/membership", "internal/protocol/rules",
	},
	"internal/client/dump":           {"crypto", "gen/..."},
	"internal/cluster/keys":          {"crypto"},
	"internal/testing/longtest":      {},
	"internal/testing/model":         {},
	"internal/replica/receiptsearch": {"internal/history/archive"},
	"internal/cluster/membership": {
		"config", "crypto", "gen/...", "internal/cluster/keys", "internal/protocol/rules", "internal/cluster/epochproof", "server/message",
	},
	"internal/cmd/plot":             {},
	"internal/protocol":             {},
	"internal/replica/refill":       {"crypto", "internal/history/archive", "server/message"},
	"internal/protocol/request":     {"crypto", "internal/protocol/zip215"},
	"internal/protocol/rules":       {"crypto"},
	"internal/base/rawconn":         {},
	"internal/base/localhttp":       {"wire/oneport"},
	"internal/testing/testdisk":     {"internal/testing/longtest", "internal/base/testhook"},
	"internal/replica/demofault":    {"crypto"},
	"internal/base/testhook":        {},
	"internal/testing/testport":     {"internal/base/testhook"},
	"internal/replica/trace":        {"crypto", "gen/...", "server/consensus", "server/message"},
	"internal/cluster/epochproof":   {"crypto", "server/message"},
	"internal/protocol/voucher":     {"crypto", "crypto/sha256pair"},
	"internal/base/wait":            {},
	"internal/replica/dissentwatch": {"crypto", "gen/...", "internal/history/evidence", "server/consensus", "server/message"},
	"internal/protocol/zip215":      {},
	"server":                        {"internal/cmd/cli", "internal/cmd/demo", "internal/cmd/pbftd"},
	"server/auth":                   {"crypto", "internal/protocol/rules"},
	"server/backup": {
		"internal/history/archive",
		"config", "crypto", "internal/cluster/membership", "internal/cluster/epochproof", "server/execution", "server/message",
	},
	"server/consensus": {"crypto", "internal/describe", "internal/replica/flow", "internal/numbers", "server/message"},
	"server/driver":    {"crypto", "server/consensus", "server/execution", "server/message"},
	"server/execution": {
		"crypto", "internal/history/archive", "internal/history/feed", "internal/replica/refill", "internal/protocol/rules", "server/consensus",
		"server/execution/...", "server/message", "server/statemachine",
	},
	"server/execution/merkle": {"crypto", "server/statemachine"},
	"server/gateway": {
		"internal/protocol/rules",
		"internal/history/evidence",
		"internal/history/signedanswer",
		"internal/base/localhttp",
		"internal/replica/receiptsearch",
		"config", "crypto", "docs", "gen/...", "internal/replica/backend", "internal/history/feed", "internal/cluster/keys", "server/auth",
		"server/consensus", "server/execution", "server/message", "wire/...",
	},
	"server/logqueue":   {},
	"server/message":    {"crypto"},
	"server/pbftd":      {"internal/replica/apps", "internal/cmd/pbftd", "server/statemachine"},
	"server/perfbudget": {},
	"server/replica": {
		"internal/cluster/founding",
		"internal/history/signedanswer",
		"internal/replica/demofault",
		"internal/history/evidence", "internal/replica/dissentwatch",
		"internal/replica/receiptsearch",
		"config", "crypto", "gen/...", "internal/replica/apps", "internal/replica/backend", "internal/replica/determinism", "internal/history/feed",
		"internal/cluster/keys", "internal/cluster/membership", "internal/protocol/rules", "internal/replica/trace", "internal/cluster/epochproof", "server/...",
		"internal/history/archive", "wire/...",
	},
	"server/replica/...": {
		"client/pbftclient", "config", "crypto", "gen/...", "internal/replica/apps", "internal/replica/determinism",
		"internal/cluster/keys", "internal/protocol/rules", "internal/base/testhook", "internal/testing/testport", "server/execution",
		"server/replica", "server/statemachine",
	},
	"server/sim": {
		"gen/...", "internal/history/evidence", "internal/replica/dissentwatch",
		"crypto", "internal/history/archive", "internal/protocol/rules", "internal/cluster/epochproof", "server/auth", "server/consensus", "server/driver",
		"server/execution", "server/message", "server/statemachine/...", "server/storage/...",
	},
	"server/sim/...":          {"server/sim"},
	"server/statemachine":     {},
	"server/statemachine/...": {"server/statemachine"},
	"server/storage": {
		"config", "crypto", "internal/base/testhook", "server/consensus", "server/message", "server/storage/...",
	},
	"server/storage/...": {"crypto", "server/consensus", "server/message", "server/storage/file"},
	"server/transport": {
		"config", "crypto", "gen/...", "internal/cluster/keys", "internal/cluster/membership", "internal/cluster/epochproof", "server/auth",
		"server/message", "wire/...",
	},
	"wire/...": {"crypto", "gen/...", "internal/history/feed", "internal/base/testhook", "wire/..."},
}

func TestImportsRunOneWay(t *testing.T) {
	t.Chdir(root)
	report(t, checkImports(tree(t), mayImport))
}

// packageRow matches a row in the table of packages in architecture.md.
var packageRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| .+ \\|$")

func TestTheArchitectureDescribesEveryPackage(t *testing.T) {
	t.Chdir(root)
	text, err := os.ReadFile("docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	described := map[string]bool{}
	for _, row := range packageRow.FindAllStringSubmatch(string(text), -1) {
		described[row[1]] = true
		if _, ok := mayImport[row[1]]; !ok {
			t.Errorf("docs/internals/architecture.md describes package %s, which is not in the table mayImport", row[1])
		}
	}
	for pkg := range mayImport {
		if !described[pkg] {
			t.Errorf("docs/internals/architecture.md does not describe package %s", pkg)
		}
	}
}
