//go:build linux

// Command processors checks that the members of a cluster may run different processors. It runs on amd64, and emulates
// arm64 with qemu-aarch64-static:
//
//	go build -o /tmp/amd64/ ./cmd/...
//	CGO_ENABLED=0 GOARCH=arm64 go build -o /tmp/arm64/ ./cmd/...
//	go -C tools run ./processors -amd64 /tmp/amd64 -arm64 /tmp/arm64
//
// Each processor runs two of four replicas, so that no quorum forms unless they compute the same state. They execute a
// program, take over each other's data directories, restore each other's backups, and fetch the state and the history.
// scenario.go has these steps, and mixed.go the cluster that they use.
//
// The exit code is 0 if every step passed, 1 if one failed, 2 for an invalid command line, and 130 after a signal.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const emulator = "qemu-aarch64-static"

// A processor is a kind of machine, with the programs that were built for it.
type processor struct {
	name     string
	programs cluster.Programs
}

func main() {
	amd64 := flag.String("amd64", "", "`DIR` with pbftd and pbft for amd64")
	arm64 := flag.String("arm64", "", "`DIR` with pbftd and pbft for arm64")
	flag.Parse()

	var invalid error
	if *amd64 == "" || *arm64 == "" || flag.NArg() > 0 {
		invalid = errors.New("usage: processors -amd64 DIR -arm64 DIR")
	}

	cluster.Main("processors", invalid, func(ctx context.Context, scratch string) error {
		native, err := cluster.Source{Prebuilt: *amd64}.Programs(ctx, scratch, "pbftd", "pbft")
		if err != nil {
			return err
		}
		emulated, err := emulate(ctx, *arm64, scratch)
		if err != nil {
			return err
		}

		both := [2]processor{{name: "amd64", programs: native}, {name: "arm64", programs: emulated}}
		return runScenario(ctx, both, filepath.Join(scratch, "founded"))
	})
}

// emulate returns scripts that run the programs in dir under the emulator. The kernel then needs no handler for them.
func emulate(ctx context.Context, dir, scratch string) (cluster.Programs, error) {
	if _, err := exec.LookPath(emulator); err != nil {
		return nil, fmt.Errorf("%w; install Debian's package qemu-user-static", err)
	}
	programs, err := cluster.Source{Prebuilt: dir}.Programs(ctx, scratch, "pbftd", "pbft")
	if err != nil {
		return nil, err
	}

	for name, path := range programs {
		quoted := "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
		script := fmt.Sprintf("#!/bin/sh\nexec %s %s \"$@\"\n", emulator, quoted)
		programs[name] = filepath.Join(scratch, name+"-arm64")
		if err := os.WriteFile(programs[name], []byte(script), 0o755); err != nil {
			return nil, err
		}
	}
	return programs, nil
}
