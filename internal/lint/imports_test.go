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
	"internal/agree", "internal/crowd", "internal/escape", "internal/fair",
	"internal/protocol", "internal/request", "internal/socket", "internal/voucher", "internal/wait",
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
		"internal/archive",
		"client/pbftclient", "config", "crypto", "gen/...", "internal/clusterview", "server/backup", "server/message",
	},
	"client/pbftclient": {
		"internal/founding",
		"internal/answer",
		"internal/dissent",
		"config", "crypto", "gen/...", "internal/clusterview", "internal/feed", "internal/health", "internal/history",
		"internal/identity", "internal/membership", "internal/rules", "internal/trust", "wire/...",
	},
	"cmd/pbft":          {"internal/cmd/cli", "internal/cmd/pbft"},
	"cmd/pbftd":         {"internal/cmd/cli", "internal/cmd/demo", "internal/cmd/pbftd"},
	"config":            {"crypto", "internal/rules"},
	"crypto":            {"crypto/sha256pair"},
	"crypto/sha256pair": {},
	"docs":              {},
	"examples/ledger":   {"server/pbftd", "server/statemachine"},
	"gen/...":           {},
	"internal/agree":    {},
	"internal/describe": {"server/message"},
	"internal/flow":     {},
	"internal/numbers":  {},
	"internal/answer":   {"crypto", "gen/...", "internal/feed", "internal/trust"},
	"internal/apps": {
		"internal/etcd/op",
		"internal/etcd/app", "internal/rules", "server/statemachine", "server/statemachine/kv",
		"server/statemachine/log",
	},
	"internal/archive": {"crypto", "internal/rules", "server/message", "server/statemachine"},
	"internal/backends": {
		"internal/trust", "server/message",
		"crypto", "gen/...", "internal/feed", "server/consensus", "server/execution", "wire/...",
	},
	"internal/clusterview":     {"config", "gen/...", "internal/dissent", "internal/membership"},
	"internal/cmd/bench":       {"client/pbftclient", "gen/...", "internal/cmd/cli", "internal/plot"},
	"internal/cmd/cli":         {"config", "internal/rules"},
	"internal/cmd/cli/clitest": {},
	"internal/cmd/configfile":  {"config"},
	"internal/cmd/demo": {
		"client/pbftclient", "config", "crypto", "internal/apps", "internal/cmd/cli", "internal/cmd/etcdproxy",
		"internal/cmd/ui", "internal/etcd/op", "internal/identity", "internal/lie", "internal/rules",
	},
	"internal/cmd/etcdproxy": {
		"client/pbftclient", "config", "internal/etcd/op", "wire/oneport",
		"internal/site", "server/gateway",
	},
	"internal/cmd/pbft": {
		"internal/cmd/configfile",
		"internal/founding",
		"internal/dissent",
		"internal/site",
		"client/pbftbackup", "client/pbftclient", "config", "crypto", "gen/...", "internal/clusterview",
		"internal/cmd/bench", "internal/cmd/cli", "internal/cmd/etcdproxy", "internal/cmd/proxy", "internal/cmd/ui",
		"internal/etcd/op", "internal/feed", "internal/history", "internal/identity", "internal/membership",
		"internal/rules", "internal/trust", "server/backup", "server/message", "wire/...",
	},
	"internal/cmd/pbftd": {
		"internal/cmd/configfile", "server/message", "server/storage/file",
		"internal/etcd/snapshot",
		"internal/site",
		"config", "crypto", "internal/apps", "internal/cmd/cli", "internal/determinism", "internal/founding",
		"internal/identity", "internal/membership", "internal/rules", "internal/trust", "server/backup",
		"server/execution", "server/logqueue", "server/replica", "server/statemachine/...", "server/storage",
	},
	"internal/cmd/proxy": {
		"internal/answer",
		"client/pbftclient", "config", "crypto", "gen/...", "internal/backends", "internal/feed", "server/consensus",
		"server/gateway", "server/message", "wire/...",
	},
	"internal/cmd/ui": {
		"internal/site",
		"client/pbftclient", "gen/...", "internal/clusterview", "internal/etcd/op", "internal/feed", "internal/health",
		"internal/membership", "wire",
	},
	"internal/fair":        {},
	"internal/crowd":       {},
	"internal/determinism": {"internal/rules", "server/statemachine"},
	"internal/dissent": {
		"crypto", "gen/...", "internal/answer", "internal/membership", "internal/trust", "server/message",
	},
	"internal/escape": {},
	"internal/etcd/snapshot": {
		"crypto", "internal/etcd/app", "internal/etcd/op", "server/statemachine",
	},
	"internal/etcd/app": {"internal/etcd/op", "server/statemachine"},
	"internal/etcd/op":  {},
	"internal/feed":     {"crypto"},
	"internal/founding": {"config", "crypto", "internal/identity", "internal/rules"},
	"internal/health": {
		"internal/dissent",
		"gen/...", "internal/archive", "internal/clusterview", "internal/membership", "internal/rules",
	},
	"internal/history":  {"crypto", "gen/..."},
	"internal/identity": {"crypto"},
	"internal/longtest": {},
	"internal/model":    {},
	"internal/locate":   {"internal/archive"},
	"internal/membership": {
		"config", "crypto", "gen/...", "internal/identity", "internal/rules", "internal/trust", "server/message",
	},
	"internal/plot":     {},
	"internal/protocol": {},
	"internal/refill":   {"crypto", "internal/archive", "server/message"},
	"internal/request":  {"crypto", "internal/zip215"},
	"internal/rules":    {"crypto"},
	"internal/socket":   {},
	"internal/site":     {"wire/oneport"},
	"internal/testdisk": {"internal/longtest", "internal/testhook"},
	"internal/lie":      {"crypto"},
	"internal/testhook": {},
	"internal/testport": {"internal/testhook"},
	"internal/trace":    {"crypto", "gen/...", "server/consensus", "server/message"},
	"internal/trust":    {"crypto", "server/message"},
	"internal/voucher":  {"crypto", "crypto/sha256pair"},
	"internal/wait":     {},
	"internal/witness":  {"crypto", "gen/...", "internal/dissent", "server/consensus", "server/message"},
	"internal/zip215":   {},
	"server":            {"internal/cmd/cli", "internal/cmd/demo", "internal/cmd/pbftd"},
	"server/auth":       {"crypto", "internal/rules"},
	"server/backup": {
		"internal/archive",
		"config", "crypto", "internal/membership", "internal/trust", "server/execution", "server/message",
	},
	"server/consensus": {"crypto", "internal/describe", "internal/flow", "internal/numbers", "server/message"},
	"server/driver":    {"crypto", "server/consensus", "server/execution", "server/message"},
	"server/execution": {
		"crypto", "internal/archive", "internal/feed", "internal/refill", "internal/rules", "server/consensus",
		"server/execution/...", "server/message", "server/statemachine",
	},
	"server/execution/merkle": {"crypto", "server/statemachine"},
	"server/gateway": {
		"internal/rules",
		"internal/dissent",
		"internal/answer",
		"internal/site",
		"internal/locate",
		"config", "crypto", "docs", "gen/...", "internal/backends", "internal/feed", "internal/identity", "server/auth",
		"server/consensus", "server/execution", "server/message", "wire/...",
	},
	"server/logqueue":   {},
	"server/message":    {"crypto"},
	"server/pbftd":      {"internal/apps", "internal/cmd/pbftd", "server/statemachine"},
	"server/perfbudget": {},
	"server/replica": {
		"internal/founding",
		"internal/answer",
		"internal/lie",
		"internal/dissent", "internal/witness",
		"internal/locate",
		"config", "crypto", "gen/...", "internal/apps", "internal/backends", "internal/determinism", "internal/feed",
		"internal/identity", "internal/membership", "internal/rules", "internal/trace", "internal/trust", "server/...",
		"internal/archive", "wire/...",
	},
	"server/replica/...": {
		"client/pbftclient", "config", "crypto", "gen/...", "internal/apps", "internal/determinism",
		"internal/identity", "internal/rules", "internal/testhook", "internal/testport", "server/execution",
		"server/replica", "server/statemachine",
	},
	"server/sim": {
		"gen/...", "internal/dissent", "internal/witness",
		"crypto", "internal/archive", "internal/rules", "internal/trust", "server/auth", "server/consensus", "server/driver",
		"server/execution", "server/message", "server/statemachine/...", "server/storage/...",
	},
	"server/sim/...":          {"server/sim"},
	"server/statemachine":     {},
	"server/statemachine/...": {"server/statemachine"},
	"server/storage": {
		"config", "crypto", "internal/testhook", "server/consensus", "server/message", "server/storage/...",
	},
	"server/storage/...": {"crypto", "server/consensus", "server/message", "server/storage/file"},
	"server/transport": {
		"config", "crypto", "gen/...", "internal/identity", "internal/membership", "internal/trust", "server/auth",
		"server/message", "wire/...",
	},
	"wire/...": {"crypto", "gen/...", "internal/feed", "internal/testhook", "wire/..."},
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
