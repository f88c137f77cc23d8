//go:build linux

package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
)

// A library is the language of one of the programs in the directory caller. Each call runs in a new process:
//
//	caller prepare|send|read CLIENT OP MILLISECONDS STORED
//
// The program prints its answer as JSON. Any error that comes without advice ends it with an exit code other than 0.
type library string

var scripts = map[library]string{
	"python":     "tools/contract/caller/caller.py",
	"typescript": "build/tools/contract/caller/caller.js",
}

func (l library) prepare(ctx context.Context, j *job) answer { return l.run(ctx, j, "prepare") }
func (l library) send(ctx context.Context, j *job) answer    { return l.run(ctx, j, "send") }

func (l library) run(ctx context.Context, j *job, action string) (a answer) {
	var args []string
	if script, ok := scripts[l]; ok {
		args = append(args, filepath.Join(j.lab.clients, script))
	}
	args = append(args, action, j.client(), j.op, fmt.Sprint(j.timeout.Milliseconds()), j.stored)

	p, err := j.lab.run(ctx, string(l), args...)
	if err != nil {
		return failure(err)
	}
	if p.Err != nil {
		return failure(fmt.Errorf("%w: %s", p.Err, &p.Stderr))
	}

	if err := json.Unmarshal(p.Stdout.Bytes(), &a); err != nil {
		return failure(err)
	}
	return a
}
