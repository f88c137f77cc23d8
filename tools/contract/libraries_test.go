//go:build linux

package contract

import (
	"context"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A library is the name of the loader that runs it. The jobs share one process of each, which lives until the situation
// stops the callers. Each job has its own instance of the library, and gets a new one when it crashes.
type library string

const (
	goLibrary         library = "loader"
	pythonLibrary     library = "loader-python"
	typeScriptLibrary library = "loader-typescript"
)

var libraries = []library{goLibrary, pythonLibrary, typeScriptLibrary}

// loader returns the running process of a library, which it starts if need be.
func (l *lab) loader(name library) (*cluster.Loader, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if running := l.loaders[name]; running != nil && !running.MayEnd.Load() {
		return running, nil
	}

	key := l.Path(keyFile)
	if l.NoKeys {
		key = ""
	}
	started, err := l.StartLoader(l.Programs[string(name)], l.Path("pbft.yaml"), key)
	l.loaders[name] = started
	return started, err
}

func (l *lab) killLoaders() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, loader := range l.loaders {
		if loader != nil {
			loader.Kill()
		}
	}
}

func (name library) prepare(ctx context.Context, j *job) answer {
	return name.call(ctx, j, cluster.Operation{Action: cluster.Prepare})
}

func (name library) send(ctx context.Context, j *job) answer {
	return name.call(ctx, j, cluster.Operation{Stored: j.stored})
}

func (name library) submitWithKey(ctx context.Context, j *job, key string) answer {
	return name.call(ctx, j, cluster.Operation{Key: key})
}

func (name library) read(j *job) answer {
	return name.call(j.lab.ctx, j, cluster.Operation{Read: true})
}

// call fills in the job's part of an operation, and carries it out.
func (name library) call(ctx context.Context, j *job, op cluster.Operation) answer {
	loader, err := j.lab.loader(name)
	if err != nil {
		return failure(err)
	}
	defer context.AfterFunc(ctx, loader.Kill)()

	if j.instance == 0 {
		j.instance = j.lab.newInstance()
	}
	op.Connection = j.instance
	if op.Group = j.entrance.groups; op.Group {
		op.Connection = -1 - j.index/2 // Only the jobs of one instance can be in one group.
	}
	op.Service = j.entrance.service
	op.Defaults = j.lab.App == "kv"
	op.Client = j.client()
	op.Op = j.op
	op.Timeout = j.timeout
	if op, err = loader.Do(op); err != nil {
		return failure(err)
	}

	a := answer{Verdict: unknown, Result: op.Result, Request: op.Stored, Message: op.Error, repeated: op.Repeated}
	switch {
	case op.Known && op.Gone:
		return failure(fmt.Errorf("the result of request %d is gone", op.Number))
	case op.Known:
		a.Verdict = executed
		a.refused = op.Refused
	case op.Never:
		a.Verdict = never
	case op.Failed || (op.Unsent && !op.Read):
		a.Verdict = failed
		a.reused = strings.Contains(op.Error, "another operation")
	}
	return a
}

func (l *lab) newInstance() int { return int(l.instances.Add(1)) }
