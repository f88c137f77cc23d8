package rules

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
)

// This file connects package v0, which only clusters under version 0 of the rules need.

// In returns the wording of t in the given version of the rules. A text takes the same arguments in all versions.
func (t Text) In(version uint64) Text {
	if old, ok := wordingInVersion0[t]; ok && version == 0 {
		return Text(old)
	}
	return t
}

var wordingInVersion0 = map[Text]v0.Text{
	NothingGranted:    v0.NothingGranted,
	KeyTaken:          v0.KeyTaken,
	TooManyIDs:        v0.TooManyIDs,
	ChangedMeanwhile:  v0.ChangedMeanwhile,
	TooFewVotes:       v0.TooFewVotes,
	FewerReplicas:     v0.FewerReplicas,
	ClientWindowFixed: v0.ClientWindowFixed,
	BatchBytesLowered: v0.BatchBytesLowered,
	MaxClientsInUse:   v0.MaxClientsInUse,
	BoundaryFixed:     v0.BoundaryFixed,
	stateMachineFixed: v0.StateMachineFixed,
	clientAuthFixed:   v0.ClientAuthFixed,
	epochFixed:        v0.EpochFixed,
}

// readVersion0 validates settings that do not name a version of the rules.
func readVersion0(cluster crypto.ClusterID, values map[string]string) (*Settings, error) {
	old, err := v0.Read(cluster, values)
	if err != nil {
		return nil, err
	}
	s := &Settings{
		Admins: old.Admins, Epoch: old.Epoch, StateMachine: old.StateMachine, ClientAuth: old.ClientAuth,
		CheckpointInterval: old.CheckpointInterval, WindowCheckpoints: old.WindowCheckpoints,
		MaxBatch: old.MaxBatch, MaxBatchBytes: old.MaxBatchBytes, WindowBytes: old.WindowBytes,
		ClientWindow: old.ClientWindow, ReplyBytes: old.ReplyBytes, MaxCachedResult: old.MaxCachedResult,
		MaxClients: old.MaxClients, MaxStateBytes: old.MaxStateBytes,
	}
	for _, n := range old.Nodes {
		s.Nodes = append(s.Nodes, Node(n))
	}
	return s, nil
}

// RefuseVersions returns the error with which version 0 refuses settings that name a version
// of the rules, and nil for all other settings. Old logs may hold such a change.
func RefuseVersions(cluster crypto.ClusterID, settings []byte) error {
	values, _ := decode(settings) // ReadChange refuses malformed settings in the same words.
	if !hasVersions(values) {
		return nil
	}
	_, err := readVersion0(cluster, values)
	return err
}
