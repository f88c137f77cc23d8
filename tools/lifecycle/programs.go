//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	release      = "d59798c" // release is the commit of the old release, from which upgrades start.
	repository   = ".."
	loaderSource = "lifecycle/loader/main.go"
)

// programs maps pbftd, pbft and loader to their paths.
type programs map[string]string

// program returns the path of a program in the version that a model runs.
func (o *options) program(m *model, name string) string {
	if m.released || o.released {
		return o.oldPrograms[name]
	}
	return o.newPrograms[name]
}

// findPrograms locates the programs. If ready is not empty, it names a directory with prebuilt programs, from which
// only the loader may be missing. Anything else is built into the directory into. source returns the root of the
// module, and is called only if there is something to build.
func findPrograms(ctx context.Context, ready, into string, source func() (string, error)) (programs, error) {
	loader, err := filepath.Abs(loaderSource)
	if err != nil {
		return nil, err
	}
	found, root := programs{}, ""
	for name, pkg := range map[string]string{"pbftd": "./cmd/pbftd", "pbft": "./cmd/pbft", "loader": loader} {
		if ready != "" {
			if found[name], err = filepath.Abs(filepath.Join(ready, name)); err != nil {
				return nil, err
			}
			_, err = os.Stat(found[name])
			if err == nil {
				continue
			} else if name != "loader" {
				return nil, err
			}
		}
		if root == "" {
			if root, err = source(); err != nil {
				return nil, err
			}
		}
		found[name] = filepath.Join(into, name)
		if err := tool(ctx, "go", "-C", root, "build", "-buildvcs=false", "-ldflags=-s -w",
			"-o", found[name], pkg); err != nil {
			return nil, fmt.Errorf("%w\nrun the test as: go -C tools run ./lifecycle", err)
		}
	}
	return found, nil
}

// checkOutRelease extracts the sources of the release from the history into a new directory.
func checkOutRelease(ctx context.Context, dir string) error {
	if err := tool(ctx, "git", "-C", repository, "archive", "-o", dir+".tar", release); err != nil {
		return fmt.Errorf("%w\nfetch the whole history, or name the programs of %s with -old", err, release)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return tool(ctx, "tar", "-xf", dir+".tar", "-C", dir)
}

func tool(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, process.Tail(string(out)))
	}
	return nil
}

// prepare finds or builds the programs that the seeds need, using a temporary directory.
func (o *options) prepare(ctx context.Context, temp string) (err error) {
	if !o.released {
		o.newPrograms, err = findPrograms(ctx, o.bin, filepath.Join(temp, "new"),
			func() (string, error) { return repository, nil })
	}
	if err != nil || !o.needsRelease() {
		return err
	}
	o.oldPrograms, err = findPrograms(ctx, o.old, filepath.Join(temp, "old"), func() (string, error) {
		dir := filepath.Join(temp, release)
		return dir, checkOutRelease(ctx, dir)
	})
	return err
}

func (o *options) needsRelease() bool {
	for n := range min(o.seeds, uint64(themes)) {
		if theme(o.first+n)%themes == upgrading {
			return true
		}
	}
	return o.released
}
