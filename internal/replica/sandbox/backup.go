package sandbox

import (
	"errors"
	"fmt"
	"io"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
)

// FromBackup returns a sandbox with the entries, timers, spaces, program, time and size limit of a backup.
//
// It refuses a damaged backup, but does not ask who signed it. That would need the cluster's configuration, and nothing
// that happens in a sandbox reaches a cluster.
func FromBackup(file io.Reader) (*Sandbox, error) {
	in, err := backup.NewReaderFunc(file, func(*backup.Header) (*backup.Proof, error) { return new(backup.Proof), nil })
	if err != nil {
		return nil, err
	}
	cfg, err := config.ParseShared(in.Header.Cluster, config.EncodeValues(in.Header.Latest()))
	if err != nil {
		return nil, err
	}

	s := New()
	if !rules.RunsPrograms(cfg.StateMachine, cfg.RulesVersion) {
		return nil, fmt.Errorf("its cluster has the application %q, which does not run programs", cfg.StateMachine)
	}
	if cfg.RulesVersion > rules.Latest || cfg.AppVersion > statemachine.MaxVersion(s.app) {
		return nil, fmt.Errorf("it has rules_version %d and app_version %d; use the release that its cluster runs",
			cfg.RulesVersion, cfg.AppVersion)
	}

	// The limit is set afterwards, because the cluster may have lowered it below the size of its state.
	if err := fill(s.Store, in); err != nil {
		return nil, err
	}
	s.Store.SetLimit(cfg.MaxStateBytes)
	s.state.n = in.Header.State.N
	s.timeUS = in.Header.State.LastTimeUS
	if err := s.loadSpaces(); err != nil {
		return nil, err
	}

	// A program that had just been approved comes first, as it did in the cluster.
	if _, wanted := s.state.Programs(); wanted.Exists() {
		s.Submit()
	}
	return s, nil
}

// fill copies the application's part of a backup into an empty store.
func fill(store *merkle.Store, in *backup.Reader) error {
	// What fits into a ration depends on the order of the writes.
	merkle.SetRationing(store, false)
	defer merkle.SetRationing(store, true)

	for {
		piece, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case piece.Component != message.Application:
			continue
		}

		if err := fillBucket(store, int(piece.Index), piece.Data); err != nil {
			return err
		}
	}
}

// fillBucket copies bucket i. The marks go last, because only they may exceed the limit of a bucket.
func fillBucket(store *merkle.Store, i int, piece []byte) error {
	err := merkle.Entries(piece, func(key, value []byte) error {
		if !merkle.IsMark(i, key) && !store.PutIn(i, key, value) {
			return fmt.Errorf("bucket %d has more than %d bytes", i, merkle.MaxBucket)
		}
		return nil
	})
	if err != nil {
		return err
	}

	return merkle.Entries(piece, func(key, value []byte) error {
		if merkle.IsMark(i, key) {
			store.ForceMark(key, value)
		}
		return nil
	})
}
