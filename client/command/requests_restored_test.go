//go:build !quick

package command

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
)

// beginAgain stops the cluster, and continues it from a seal, or from a backup without history.
func (r *running) beginAgain(t *testing.T, restore bool) { r.beginWith(t, restore, "--history=false") }

// beginWith is like beginAgain, but passes a flag to the backup.
func (r *running) beginWith(t *testing.T, restore bool, flag string) {
	file := t.TempDir() + "/state.pbft"
	r.want(t, exitOK, "backup", flag, file)
	time.Sleep(time.Second) // The replicas must seal the same state.
	r.Stop()

	next := *r.Config
	next.Epoch++
	next.Sealed = nil
	next.DataDir = t.TempDir()
	var states []*replica.Sealed
	if restore {
		next.ClusterID = crypto.ClusterID{byte(next.Epoch)}
		next.FormerIDs = append([]crypto.ClusterID{r.Config.ClusterID}, next.FormerIDs...)
		states = sure(replica.Restore(replica.RestoreOptions{
			Backup: bytes.NewReader(sure(os.ReadFile(file))), From: r.Config, Config: &next,
			KeyFiles: maps.Collect(slices.All(r.Keys)),
		})).Replicas
	} else {
		for i, key := range r.Keys {
			o := replica.SealOptions{Dir: r.DataDir(i), Config: &next, Index: i, KeyFile: key}
			states = append(states, sure(replica.Seal(o)))
		}
	}

	for _, state := range states {
		next.Sealed = append(next.Sealed, state.Vote)
	}
	if err := os.WriteFile(r.file, sure(next.YAML()), 0o600); err != nil {
		t.Fatal(err)
	}
	r.Config = &next
	r.RestartAll()
}

func TestABatchNumberFromALostHistoryDoesNotHideAnExecution(t *testing.T) {
	longtest.Slow(t)
	for name, restore := range map[string]bool{"restore": true, "seal": false} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				r := startSigned(t, "rules_version: 4", "ckpt_interval: 4", "durability: disk")
				alice := r.grantAlice(t)
				r.beginAgain(t, restore)

				// The requests were made when the old cluster had reached batch 500.
				retry := func(exit int, number string) {
					t.Helper()
					r.want(t, exit, alice, "submit", "deposit", "--number", number, "--session", "7", "--since", "500")
				}
				retry(exitOK, "10")
				r.want(t, exitOK, alice, "submit", "--number", "5000", "closes the numbers")
				retry(exitOK, "10")
				retry(exitReused, "11")

				r.beginAgain(t, true) // This leaves the replicas without the batch that holds the deposit.
				retry(exitExpired, "10")
			})
		})
	}
}

func TestAfterASealCommandsGoByTheClustersRulesAndNotByAnOlderFile(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv", "durability: disk")
		alice := r.grantAlice(t)
		old := *r.Config
		old.RulesVersion = 7

		r.beginAgain(t, false)
		if err := os.WriteFile(r.file, sure(old.YAML()), 0o600); err != nil {
			t.Fatal(err)
		}
		r.want(t, exitOK, alice, "put", "session", "valid", "--ttl", "1m")
		r.want(t, exitOK, alice, "retention", "alice", "1m")
	})
}
