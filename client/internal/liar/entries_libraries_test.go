//go:build linux && !quick

package liar_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"
)

func TestALiarCannotFalsifyAProgramsEntriesForThePythonLibrary(t *testing.T) {
	tryEntriesOfLibrary(t, "loader-python")
}

func TestALiarCannotFalsifyAProgramsEntriesForTheTypeScriptLibrary(t *testing.T) {
	tryEntriesOfLibrary(t, "loader-typescript")
}

func tryEntriesOfLibrary(t *testing.T, name string) {
	needLoaders(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		t.Parallel()
		x := newTrial(t, seed, "program", libraryDistance)
		x.patience = 2 * time.Minute
		x.allowance = residentBound / 4
		x.readEntries(4, func(id string) (entryReader, func()) {
			p := x.launchLibrary(filepath.Join(*loaders, name), x.config, id)
			return p.store().(libraryStore), p.close
		})
	})
}

func (s libraryStore) page(ctx context.Context, prefix string) (string, error) {
	r, err := s.do(ctx, operation{Action: "page", Op: prefix, Number: pageLimit}, nil)
	return r.Result, err
}

func (s libraryStore) list(ctx context.Context, prefix string) (string, error) {
	r, err := s.do(ctx, operation{Action: "list", Op: prefix}, nil)
	return r.Result, err
}
