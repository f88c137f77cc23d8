//go:build linux

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// Programs maps the names of programs to their paths.
type Programs map[string]string

// recipes holds the directory that each program is built in, followed by the arguments for "go build".
var recipes = map[string][]string{
	"pbft":      {".", "./cmd/pbft"},
	"pbftd":     {".", "./cmd/pbftd"},
	"ledger":    {".", "./examples/ledger"},
	"liar":      {".", "-tags", "liar,pebblegozstd", "./cmd/pbftd"},
	"forger":    {".", "./server/internal/testing/forge/forger"},
	"etcd":      {"tools/etcd/reference", "go.etcd.io/etcd/server/v3"},
	"cometbft":  {"tools/cometbft", "github.com/cometbft/cometbft/cmd/cometbft"},
	"etcdctl":   {"tools/etcd/reference", "go.etcd.io/etcd/etcdctl/v3"},
	"etcdutl":   {"tools/etcd/reference", "go.etcd.io/etcd/etcdutl/v3"},
	"etcd-liar": {".", "-tags", "liar,pebblegozstd", "./server/internal/testing/etcdliar"},
}

// fixtures lists the programs that exist only for the tools, and are built if a directory with programs lacks them.
// Except for the forger, their sources are always the current ones, whichever release they are built with.
var fixtures = []string{
	"forger", "loader", "loader-python", "loader-typescript", "holder", "holder-python", "holder-typescript", "till",
}

// A Source says where programs come from.
type Source struct {
	// Prebuilt, if it is not empty, is a directory with programs. Only the fixtures may be missing.
	Prebuilt string
	// Released has the latest release built from the history, in place of the working tree.
	Released bool
	// Tree, if it is not empty, is a directory with sources that are built in place of the working tree.
	Tree string
}

// Programs finds the named programs, or builds them in the directory scratch.
func (s Source) Programs(ctx context.Context, scratch string, names ...string) (Programs, error) {
	found := Programs{}
	for _, name := range names {
		path, err := s.prebuilt(name)
		if s.Prebuilt == "" || (err != nil && slices.Contains(fixtures, name)) {
			path = filepath.Join(scratch, s.folder(), name)
			err = s.build(ctx, scratch, name, path)
		}
		if err != nil {
			return nil, err
		}
		found[name] = path
	}
	return found, nil
}

// folder names the directory for what is built, so that the release and the working tree can share a scratch directory.
func (s Source) folder() string {
	if s.Released {
		return "released-bin"
	}
	return "bin"
}

func (s Source) prebuilt(name string) (string, error) {
	path := filepath.Join(s.Prebuilt, name)
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		return filepath.Abs(path)
	}
	return "", fmt.Errorf("the directory %s lacks the program %s", s.Prebuilt, name)
}

func (s Source) build(ctx context.Context, scratch, name, path string) error {
	root, err := repository()
	if err != nil {
		return err
	}
	tree, err := s.tree(ctx, root, scratch)
	if err != nil {
		return err
	}

	loader := filepath.Join(root, "tools/internal/cluster/loader")
	recipe := recipes[name]
	switch name {
	case "loader-python", "loader-typescript", "holder-python", "holder-typescript":
		return System(ctx, "bash", filepath.Join(loader, "run"), "build", tree, filepath.Dir(path), name)
	case "loader":
		recipe = []string{".", filepath.Join(loader, "main.go"), filepath.Join(loader, "calls.go")}
	case "holder":
		recipe = []string{".", filepath.Join(root, "tools/faults/holder/main.go")}
	case "forger":
		if _, err := os.Stat(filepath.Join(tree, recipe[1])); err != nil { // Release 0.11 has it in another folder.
			recipe = []string{".", "./internal/testing/forge/forger"}
		}
	case "till":
		recipe = []string{".", filepath.Join(root, "tools/lifecycle/till/main.go")}
	}

	build := []string{"-C", filepath.Join(tree, recipe[0]), "build", "-buildvcs=false", "-ldflags=-s -w", "-o", path}
	return System(ctx, "go", slices.Concat(build, recipe[1:])...)
}

// tree returns the directory with the sources. It extracts those of the release into the directory scratch.
func (s Source) tree(ctx context.Context, root, scratch string) (string, error) {
	if !s.Released {
		return cmp.Or(s.Tree, root), nil
	}
	commit, err := latestRelease(root)
	if err != nil {
		return "", err
	}

	tree := filepath.Join(scratch, commit)
	const extract = `[ -d "$3" ] || { git -C "$1" archive -o "$3.tar" "$2"; mkdir "$3"; tar -xf "$3.tar" -C "$3"; }`
	if err := System(ctx, "sh", "-ec", extract, "sh", root, commit, tree); err != nil {
		return "", fmt.Errorf("%w\nfetch the whole history, or supply the programs of commit %s", err, commit)
	}
	return tree, nil
}

// releaseRow matches a row in the manual's table of releases.
var releaseRow = regexp.MustCompile("(?m)^\\| [0-9.]+ \\| `([0-9a-f]+)` ")

// latestRelease returns the commit of the last release in that table.
func latestRelease(root string) (string, error) {
	page, err := os.ReadFile(filepath.Join(root, "docs/upgrade.md"))
	if err != nil {
		return "", err
	}
	rows := releaseRow.FindAllSubmatch(page, -1)
	if rows == nil {
		return "", errors.New("docs/upgrade.md has no table of releases")
	}
	return string(rows[len(rows)-1][1]), nil
}

// repository returns the root of the repository that contains the working directory.
func repository() (string, error) {
	for dir, err := os.Getwd(); err == nil && dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "tools/internal/cluster")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("cannot build the programs outside the repository; change to it, or supply prebuilt ones")
}
