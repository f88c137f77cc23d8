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
	"forger":    {".", "./internal/testing/forge/forger"},
	"etcd":      {"tools/etcd/reference", "go.etcd.io/etcd/server/v3"},
	"cometbft":  {"tools/cometbft", "github.com/cometbft/cometbft/cmd/cometbft"},
	"etcdctl":   {"tools/etcd/reference", "go.etcd.io/etcd/etcdctl/v3"},
	"etcdutl":   {"tools/etcd/reference", "go.etcd.io/etcd/etcdutl/v3"},
	"etcd-liar": {"tools/etcd", "-tags", "liar,pebblegozstd", "./internal/liar"},
}

// fixtures lists the programs that exist only for the tools, and are built if a directory with programs lacks them.
// Except for the forger, their sources are always the current ones, whichever release they are built with.
var fixtures = []string{
	"forger", "loader", "loader-python", "loader-typescript", "holder", "holder-python", "holder-typescript", "till",
}

// formerNames holds the other names that prebuilt programs may have.
var formerNames = map[string]string{"pbft": "client", "pbftd": "server", "liar": "liar-server"}

// A Source says where programs come from.
type Source struct {
	// Prebuilt, if it is not empty, is a directory with programs. Only the fixtures may be missing.
	Prebuilt string
	// Commit, if it is not empty, is built from the history in place of the working tree. It may be the number of a
	// release, such as 0.4.
	Commit string
	// Tree, if it is not empty, is a directory with sources that are built in place of the working tree.
	Tree string
}

// Programs finds the named programs, or builds them in the directory scratch.
func (s Source) Programs(ctx context.Context, scratch string, names ...string) (Programs, error) {
	found := Programs{}
	for _, name := range names {
		path, err := s.prebuilt(name)
		if s.Prebuilt == "" || (err != nil && slices.Contains(fixtures, name)) {
			path = filepath.Join(scratch, "bin"+s.Commit, name)
			err = s.build(ctx, scratch, name, path)
		}
		if err != nil {
			return nil, err
		}
		found[name] = path
	}
	return found, nil
}

func (s Source) prebuilt(name string) (string, error) {
	for _, file := range []string{name, cmp.Or(formerNames[name], name)} {
		if info, err := os.Stat(filepath.Join(s.Prebuilt, file)); err == nil && !info.IsDir() {
			return filepath.Abs(filepath.Join(s.Prebuilt, file))
		}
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
		recipe = []string{".", filepath.Join(loader, "main.go")}
		if _, err := os.Stat(filepath.Join(tree, "internal/history/mirror")); err == nil { // It came with release 0.8.
			recipe = append(recipe, filepath.Join(loader, "recent.go"))
		}
	case "holder":
		recipe = []string{".", filepath.Join(root, "tools/faults/holder/main.go")}
	case "till":
		recipe = []string{".", filepath.Join(root, "tools/lifecycle/till/main.go")}
	}

	build := []string{"-C", filepath.Join(tree, recipe[0]), "build", "-buildvcs=false", "-ldflags=-s -w", "-o", path}
	return System(ctx, "go", slices.Concat(build, recipe[1:])...)
}

// tree returns the directory with the sources. It extracts those of a commit into the directory scratch.
func (s Source) tree(ctx context.Context, root, scratch string) (string, error) {
	if s.Commit == "" {
		return cmp.Or(s.Tree, root), nil
	}
	commit, err := resolveRelease(root, s.Commit)
	if err != nil {
		return "", err
	}

	tree := filepath.Join(scratch, commit)
	const extract = `[ -d "$3" ] || { git -C "$1" archive -o "$3.tar" "$2"; mkdir "$3"; tar -xf "$3.tar" -C "$3"; }`
	if err := System(ctx, "sh", "-ec", extract, "sh", root, commit, tree); err != nil {
		return "", fmt.Errorf("%w\nfetch the whole history, or supply the programs of %s", err, s.Commit)
	}
	return tree, nil
}

var releaseNumber = regexp.MustCompile(`^\d+(\.\d+)+$`)

// resolveRelease returns the commit that the manual's table gives for the number of a release. It returns any other
// name unchanged.
func resolveRelease(root, name string) (string, error) {
	if !releaseNumber.MatchString(name) {
		return name, nil
	}
	page, err := os.ReadFile(filepath.Join(root, "docs/upgrade.md"))
	if err != nil {
		return "", err
	}
	row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(name) + " \\| `([0-9a-f]+)` ").FindSubmatch(page)
	if row == nil {
		return "", fmt.Errorf("there is no release %s; docs/upgrade.md lists the releases", name)
	}
	return string(row[1]), nil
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
