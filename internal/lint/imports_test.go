package lint_test

import (
	"os"
	"regexp"
	"testing"
)

// shared lists the packages that any package may import. They hold the protocol's common limits, the rules for when to
// believe replicas and for who gives way at a shared limit, the escaping of text, and the types of requests, results
// and vouchers.
var shared = []string{
	"internal/agree", "internal/crowd", "internal/escape", "internal/protocol", "internal/request", "internal/voucher",
}

// mayImport lists, for each package, the packages of this module that it may import. The pattern x/... matches x and
// everything below it, and an exact key takes precedence over a pattern.
//
// Imports run one way, from the two programs down to crypto. Only packages that speak protobuf import gen. Client and
// server code meet only in the programs, in test clusters and in the file format of server/backup. Test files may
// import anything.
var mayImport = map[string][]string{
	"client": {"internal/cmd/cli", "internal/cmd/pbft"},
	"client/pbftclient": {
		"config", "crypto", "gen/...", "internal/history", "internal/identity", "internal/membership", "internal/rules",
		"internal/trust", "wire/...",
	},
	"cmd/pbft":          {"internal/cmd/cli", "internal/cmd/pbft"},
	"cmd/pbftd":         {"internal/cmd/cli", "internal/cmd/pbftd"},
	"config":            {"crypto", "internal/rules"},
	"crypto":            {"crypto/sha256pair"},
	"crypto/sha256pair": {},
	"docs":              {},
	"gen/...":           {},
	"internal/agree":    {},
	"internal/cmd/cli":  {},
	"internal/cmd/pbft": {
		"client/pbftclient", "config", "crypto", "gen/...", "internal/cmd/cli", "internal/history", "internal/identity",
		"internal/membership", "internal/cmd/proxy", "internal/rules", "internal/trust", "server/backup",
		"server/message", "wire/...",
	},
	"internal/cmd/pbftd": {
		"config", "crypto", "internal/cmd/cli", "internal/founding", "internal/identity", "internal/membership",
		"internal/rules", "internal/trust", "server/backup", "server/logqueue", "server/replica",
		"server/statemachine/...",
	},
	"internal/cmd/proxy": {
		"client/pbftclient", "config", "crypto", "gen/...", "server/consensus", "server/gateway", "server/message",
		"wire/...",
	},
	"internal/crowd":    {},
	"internal/escape":   {},
	"internal/founding": {"config", "crypto", "internal/identity", "internal/rules"},
	"internal/history":  {"crypto", "gen/..."},
	"internal/identity": {"crypto"},
	"internal/longtest": {},
	"internal/membership": {
		"config", "crypto", "gen/...", "internal/identity", "internal/rules", "internal/trust", "server/message",
	},
	"internal/protocol": {},
	"internal/request":  {"crypto", "internal/zip215"},
	"internal/rules":    {"crypto"},
	"internal/testdisk": {"internal/longtest", "internal/testhook"},
	"internal/testhook": {},
	"internal/testport": {"internal/testhook"},
	"internal/trust":    {"crypto", "server/message"},
	"internal/voucher":  {"crypto", "crypto/sha256pair"},
	"internal/zip215":   {},
	"server":            {"internal/cmd/cli", "internal/cmd/pbftd"},
	"server/auth":       {"crypto"},
	"server/backup": {
		"config", "crypto", "internal/membership", "internal/trust", "server/execution", "server/message",
	},
	"server/consensus": {"crypto", "server/message"},
	"server/driver":    {"crypto", "server/consensus", "server/execution", "server/message"},
	"server/execution": {
		"crypto", "internal/rules", "server/consensus", "server/execution/...", "server/message", "server/statemachine",
	},
	"server/execution/merkle": {"crypto"},
	"server/gateway": {
		"config", "crypto", "docs", "gen/...", "internal/identity", "server/auth", "server/consensus",
		"server/execution", "server/message", "wire/...",
	},
	"server/logqueue":   {},
	"server/message":    {"crypto"},
	"server/perfbudget": {},
	"server/replica": {
		"config", "crypto", "gen/...", "internal/identity", "internal/membership", "internal/rules", "internal/trust",
		"server/...", "wire/...",
	},
	"server/replica/...": {
		"config", "crypto", "gen/...", "internal/identity", "internal/testport", "server/replica",
	},
	"server/sim": {
		"crypto", "internal/rules", "internal/trust", "server/auth", "server/consensus", "server/driver",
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
	"wire/...": {"crypto", "gen/...", "internal/testhook", "wire/..."},
}

func TestImportsRunOneWay(t *testing.T) {
	t.Chdir(root)
	report(t, checkImports(tree(t), mayImport))
}

// packageRow matches a row in the table of packages in docs/architecture.md.
var packageRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| .+ \\|$")

func TestTheArchitectureDescribesEveryPackage(t *testing.T) {
	t.Chdir(root)
	text, err := os.ReadFile("docs/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	described := map[string]bool{}
	for _, row := range packageRow.FindAllStringSubmatch(string(text), -1) {
		described[row[1]] = true
		if _, ok := mayImport[row[1]]; !ok {
			t.Errorf("docs/architecture.md describes package %s, which is not in the table mayImport", row[1])
		}
	}
	for pkg := range mayImport {
		if !described[pkg] {
			t.Errorf("docs/architecture.md does not describe package %s", pkg)
		}
	}
}
