package execution

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// An auditor needs the source of every program that has executed a batch of the history. The state cannot hold them
// all, and cannot know which to drop, because each replica decides how much history it keeps. So the batch that
// replaces a program carries the outgoing source as an event. That batch is newer than any that the program has
// executed, and is therefore trimmed after them.

// replacedKey returns the key of the system entry that holds the last batch in which a program was replaced.
func replacedKey(digest crypto.Digest) []byte { return append([]byte("Pr"), digest[:]...) }

// archiveSource moves the source of the active program, if there is one, into the history.
func (s *appState) archiveSource(active deployment.Program) {
	if !active.Exists() {
		return
	}

	s.Emit(rules.ReplacedTopic, []byte(s.Source(active.Digest)))
	s.ForceMark(replacedKey(active.Digest), crypto.AppendU64(nil, s.engine.lastN))
}

// Program returns the active program.
func (e *Engine) Program() deployment.Program {
	active, _ := e.slots().Programs()
	return active
}

// ProgramSource returns the source with the given SHA-256, or "" if neither the state nor the history has it.
func (e *Engine) ProgramSource(digest crypto.Digest) string {
	if source := e.slots().Source(digest); source != "" {
		return source
	}

	reg := e.clients.Register()
	for _, p := range slices.Concat(reg.Proposals, reg.Record) {
		if p.Decoded.Program != nil && p.ProgramDigest == digest {
			return p.Decoded.Program.Source
		}
	}

	return e.archivedSource(digest)
}

// archivedSource looks for a source in the batch that replaced its program.
func (e *Engine) archivedSource(digest crypto.Digest) string {
	stored, ok := e.store.Mark(replacedKey(digest))
	if !ok {
		return ""
	}

	n := binary.BigEndian.Uint64(stored)
	for batch := range e.batchesIn(n, n, false) {
		events, _ := splitOutputs(e.outputsOf(batch))
		for len(events.Rest) > 0 {
			topic := events.Bytes()
			data, _, _ := events.Value()
			if string(topic) == rules.ReplacedTopic && sha256.Sum256(data) == digest {
				return string(data)
			}
		}
	}
	return ""
}
