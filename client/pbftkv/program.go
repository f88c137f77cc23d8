package pbftkv

import (
	"context"

	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file reads the entries of a program, which has none of the store's operations.

// programEntries returns the source of the entries if the cluster runs a program, and otherwise nil.
func (s *Store) programEntries(ctx context.Context) (mirror.Source, error) {
	app, err := s.application(ctx)
	if err != nil || app != rules.ProgramApp {
		return nil, err
	}
	return ownClient(s.client).MirrorSource(), nil
}

// checkLengths refuses what is longer than any key of a program.
func checkLengths(keys ...string) error {
	for _, key := range keys {
		if len(key) > signedanswer.MaxPrefix {
			return invalid("a key may have at most %d bytes, got %d", signedanswer.MaxPrefix, len(key))
		}
	}
	return nil
}

func getOfProgram(ctx context.Context, src mirror.Source, key string) (value []byte, found bool, _ error) {
	if err := checkLengths(key); err != nil {
		return nil, false, err
	}

	page, err := mirror.Get(ctx, src, key)
	if len(page.Entries) == 0 {
		return nil, false, err
	}
	return page.Entries[0].Value, true, nil
}

func pageOfProgram(ctx context.Context, src mirror.Source, r mirror.Range) (entries []Entry, more bool, _ error) {
	if err := checkLengths(r.Prefix, r.After); err != nil {
		return nil, false, err
	}

	page, err := mirror.ReadPage(ctx, src, r)
	for _, entry := range page.Entries {
		entries = append(entries, Entry(entry))
	}
	return entries, page.More, err
}
