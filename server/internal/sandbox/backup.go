package sandbox

import (
	"errors"
	"fmt"
	"io"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// FromBackup returns a sandbox with a backup's entries, timers, spaces, organisations, program, time and size limit.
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
	if err := s.fill(in, cfg.ClientWindow); err != nil {
		return nil, err
	}
	s.Store.SetLimit(cfg.MaxStateBytes)
	s.state.n = in.Header.State.N
	s.state.rules = cfg.RulesVersion
	s.timeUS = in.Header.State.LastTimeUS
	s.AppVersion = cfg.AppVersion
	s.loadHistory()
	if err := s.state.adopt(rules.ParseOwners(cfg.Organisations), cfg.Admins); err != nil {
		return nil, err
	}
	if err := s.loadSpaces(); err != nil {
		return nil, err
	}

	// A program that had just been approved comes first, as it did in the cluster.
	if _, wanted := s.state.Programs(); wanted.Exists() {
		s.Submit()
	}
	return s, nil
}

// loadHistory finds the earlier programs in the audit trail. Its acts are in system entries, whose keys are fixed by
// the rules.
func (s *Sandbox) loadHistory() {
	for serial := uint64(1); ; serial++ {
		stored, exists := s.Store.Mark(crypto.AppendU64([]byte{'a'}, serial))
		if !exists {
			return
		}

		act := request.ReadAct(serial, stored)
		s.state.history.Add(act.Kind, act.Changes)
	}
}

// fill copies the application's part of a backup into an empty sandbox, and the record of who manages which client.
func (s *Sandbox) fill(in *backup.Reader, window int) error {
	// What fits into a ration depends on the order of the writes.
	merkle.SetRationing(s.Store, false)
	defer merkle.SetRationing(s.Store, true)

	clients := clienttable.New(clienttable.Config{Params: &message.Params{ClientWindow: window}})
	for {
		piece, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case piece.Component == message.Application:
			err = fillBucket(s.Store, int(piece.Index), piece.Data)
		case piece.Component == message.Clients:
			err = s.loadRegister(clients, piece.Data)
		}
		if err != nil {
			return err
		}
	}
}

func (s *Sandbox) loadRegister(clients *clienttable.Table, piece []byte) error {
	found, err := clients.RegisterIn(piece)
	if found != nil {
		s.state.register = *found
	}
	return err
}

// fillBucket copies bucket i. The system entries go last, because only they may exceed the limit of a bucket.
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
