package lint_test

import (
	"slices"
	"testing"
)

// folders lists the folders from the top down. A package may import from its own folder, and from those after it. Two
// folders in one entry count as one. The compiler guards what lies in client/internal and server/internal, but knows
// nothing of this order.
var folders = []string{
	"examples", "cmd", "client", "server", "config",
	"internal/cli internal/api", "internal/etcd", "internal/program", "internal/history internal/wire",
	"internal/cluster", "internal/protocol", "internal/net", "internal/base",
	"crypto", "docs", "gen",
}

// testSupport lists the packages that exist only for tests. Like test files, they may import anything.
var testSupport = []string{
	"client/internal/liar", "internal/testing/...", "server/internal/sim/...", "server/internal/testing/...",
	"server/replica/replicatest",
}

func supportsTests(s source) bool {
	return s.test() || slices.ContainsFunc(testSupport, func(pattern string) bool { return covers(pattern, s.dir()) })
}

func TestImportsRunDownwards(t *testing.T) {
	t.Chdir(root)
	report(t, checkImports(tree(t), folders))
}
