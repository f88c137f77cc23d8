package setup

import (
	"crypto/ed25519"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// The engine uses the functions in this file to read the settings of an epoch. The outcome is replicated state, so it
// must depend on package rules alone and never on package config.

// readSettings returns the function that reads the settings of an epoch.
func readSettings(fixed rules.Fixed) func(settings []byte) (message.Params, error) {
	return func(settings []byte) (message.Params, error) {
		s, err := rules.ReadChange(fixed, settings)
		if err != nil {
			return message.Params{}, err
		}
		return settledParams(fixed, s), nil
	}
}

// settledParams returns the values that all replicas share in an epoch with these settings.
func settledParams(fixed rules.Fixed, s *rules.Settings) message.Params {
	limits := message.Limits{
		MaxBatch:      s.MaxBatch,
		MaxBatchBytes: s.MaxBatchBytes,
		Signed:        s.Signed(),
		Programs:      rules.RunsPrograms(s.StateMachine, s.Versions.Rules),
		OrderedReads:  s.Versions.Rules >= rules.OrderedReadsSince,

		IdempotencyKeys: s.Versions.Rules >= rules.KeysSince,
	}

	p := message.Params{
		Cluster:         fixed.Cluster,
		Epoch:           s.Epoch,
		N:               len(s.Nodes),
		Keys:            make([]crypto.PublicKey, len(s.Nodes)),
		Interval:        uint64(s.CheckpointInterval),
		Window:          uint64(s.Window()),
		Limits:          limits,
		WindowBytes:     s.WindowBytes,
		ClientWindow:    s.ClientWindow,
		MaxCachedResult: s.MaxCachedResult,
		ReplyBytes:      s.ReplyBytes,
		MaxClients:      s.MaxClients,
		MaxStateBytes:   s.MaxStateBytes,
		Admins:          make([][ed25519.PublicKeySize]byte, len(s.Admins)),
		AdminQuorum:     max(s.AdminQuorum, 1),
		RulesVersion:    s.Versions.Rules,
		AppVersion:      s.Versions.App,
		RejoinPauseUS:   rules.RejoinPause.Microseconds(),
		ConfigDigest:    s.Digest(fixed.Cluster),
		Settle:          readSettings(fixed),

		IdempotencySeconds: int(s.Keys.WithDefaults().Retention.Seconds()),
		IdempotencyMemory:  s.Keys.WithDefaults().Memory,
	}
	for i, n := range s.Nodes {
		switch {
		case n.Removed:
		case n.Key == "":
			p.Keys[i] = crypto.DevelopmentSigner(fixed.Cluster, i).Public()
		default:
			p.Keys[i] = rules.KeyBytes(n.Key)
		}
	}
	for i, key := range s.Admins {
		copy(p.Admins[i][:], rules.KeyBytes(key))
	}
	return p
}
