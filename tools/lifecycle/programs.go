//go:build linux

package main

import (
	"context"
	"os"
	"path/filepath"
	"sync"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// programs holds the programs of one version, which all seeds share.
type programs struct {
	source  cluster.Source
	scratch string
	main    cluster.Programs // main holds pbftd, pbft and, if a seed needs it, till.

	mu       sync.Mutex // mu guards fixtures.
	fixtures cluster.Programs
}

func newPrograms(ctx context.Context, source cluster.Source, scratch string, names ...string) (*programs, error) {
	main, err := source.Programs(ctx, scratch, append(names, "pbftd", "pbft")...)
	return &programs{source: source, scratch: scratch, main: main, fixtures: cluster.Programs{}}, err
}

// prepare finds or builds the servers and the commands that the seeds need.
func (o *options) prepare(ctx context.Context, scratch string) (err error) {
	var needsOld bool
	var tills []string
	for n := range min(o.seeds, 100) { // So many seeds need everything.
		first, _ := plan(o.first+n, 0)
		needsOld = needsOld || first.released
		if runsTill(first) {
			tills = []string{"till"}
		}
	}

	if o.newPrograms, err = newPrograms(ctx, cluster.Source{Prebuilt: o.bin}, scratch, tills...); err != nil {
		return err
	}
	if needsOld {
		old := cluster.Source{Prebuilt: o.old, Released: true}
		if o.oldPrograms, err = newPrograms(ctx, old, scratch); err != nil {
			return err
		}
	}

	for n := 0; err == nil && tills != nil && n <= o.steps; n++ {
		err = os.Symlink(o.newPrograms.main["till"], o.till(&model{corrections: n}))
	}
	return err
}

// version returns the programs that a model runs.
func (o *options) version(m *model) *programs {
	if m.released {
		return o.oldPrograms
	}
	return o.newPrograms
}

// program returns the path of pbft or pbftd in the version that a model runs.
func (o *options) program(m *model, name string) string {
	if name == "pbftd" && runsTill(m) {
		return o.till(m)
	}
	return o.version(m).main[name]
}

// till returns the path under which the server of the application "till" pays the amount of a model.
func (o *options) till(m *model) string {
	return filepath.Join(o.newPrograms.scratch, "till-"+m.tillPayment())
}

// fixture is like program, for the loaders and the forger. They are built when they are first needed, because few seeds
// need all of them.
func (o *options) fixture(ctx context.Context, m *model, name string) (string, error) {
	p := o.version(m)
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.fixtures[name] == "" {
		built, err := p.source.Programs(ctx, p.scratch, name)
		if err != nil {
			return "", err
		}
		p.fixtures[name] = built[name]
	}
	return p.fixtures[name], nil
}
