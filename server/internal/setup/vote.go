package setup

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// An epoch that follows a seal or a restore begins with a state that a quorum has voted for. The operators carry the
// votes between the hosts as text, and list them under "sealed" in the configuration.

// SealAgain is the remedy for replicas that have sealed different states.
const SealAgain = "start the old epoch again, wait until all replicas have executed the same batches, and seal again"

// SignVote returns a replica's vote for the state after batch n as the first state of c's epoch.
func SignVote(c *config.Config, index int, key ed25519.PrivateKey, n uint64, state crypto.Digest) string {
	m := message.Checkpoint{Epoch: c.Epoch, Replica: message.ReplicaID(index),
		Incarnation: incarnation, N: n, Digest: state}
	m.Signature = Signer(c.ClusterID, index, key).Sign(c.ClusterID, crypto.TagCheckpoint, m.AppendSigned(nil))
	b := crypto.AppendU16(nil, uint16(m.Replica))
	b = crypto.AppendU64(b, m.N)
	b = append(b, m.Digest[:]...)
	return base64.StdEncoding.EncodeToString(append(b, m.Signature[:]...))
}

// parseVote parses a vote that SignVote produced for the given epoch.
func parseVote(text string, epoch uint64) (m message.Checkpoint, err error) {
	b, err := base64.StdEncoding.DecodeString(text)
	in := crypto.NewReader(b)
	m = message.Checkpoint{Epoch: epoch, Replica: message.ReplicaID(in.U16()), Incarnation: incarnation,
		N: in.U64(), Digest: in.Digest()}
	if err != nil || in.Err() != nil || in.Len() != len(m.Signature) {
		return m, errors.New("the vote is incomplete or has extra characters; copy the line exactly as it was printed")
	}
	copy(m.Signature[:], b[len(b)-len(m.Signature):])
	return m, nil
}

// CheckVote parses and verifies a vote for the first state of c's epoch.
func CheckVote(c *config.Config, vote string) (message.Checkpoint, error) {
	m, err := parseVote(vote, c.Epoch)
	if err == nil {
		err = message.NewVerifier(new(Params(c))).Checkpoint(&m)
	}
	return m, err
}

// FirstState returns the certificate of an epoch's first state, which it builds from the votes in the configuration.
func FirstState(cfg *config.Config) (*message.Certificate, error) {
	c := &message.Certificate{}
	for i, text := range cfg.Sealed {
		m, err := CheckVote(cfg, text)
		if err != nil {
			return nil, fmt.Errorf("sealed[%d]: %w", i, err)
		}
		if len(c.Votes) > 0 && (m.N != c.Votes[0].N || m.Digest != c.Votes[0].Digest) {
			v := &c.Votes[0]
			return nil, fmt.Errorf("sealed[%d]: replica %d has sealed batch %d with state %s, "+
				"but replica %d has sealed batch %d with state %s: "+
				"use the votes of a quorum that has sealed the same state; if there is none, "+SealAgain,
				i, m.Replica, m.N, m.Digest.Hex(), v.Replica, v.N, v.Digest.Hex())
		}
		if !slices.ContainsFunc(c.Votes, func(v message.Checkpoint) bool { return v.Replica == m.Replica }) {
			c.Votes = append(c.Votes, m)
		}
	}
	if q := protocol.Quorum(cfg.NumReplicas()); len(c.Votes) < q {
		return nil, fmt.Errorf("epoch %d needs the votes of %d replicas for its first state, but the configuration has %d: "+
			"copy the lines under \"sealed\" from another host's file, where \"pbftd recover finish\" has written them",
			cfg.Epoch, q, len(c.Votes))
	}
	slices.SortFunc(c.Votes, func(a, b message.Checkpoint) int { return cmp.Compare(a.Replica, b.Replica) })
	return c, nil
}
