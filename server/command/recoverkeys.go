package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A restore takes the replicas' keys from the backup, but a key may have changed since, and been destroyed or stolen.
// The host's file may equally be the older one. This file makes the operator choose before anybody has voted.

// checkKeys fails if this host's file disagrees with next, the configuration that a restore would create, about a
// replica's key that no flag has chosen. It also fails if this host could not sign under next.
func (r *recovery) checkKeys(next *config.Config, in *openBackup) error {
	var choices strings.Builder
	for i, restored := range next.Nodes[:min(len(next.Nodes), len(r.own.Nodes))] {
		listed := r.own.Nodes[i]
		differs := restored.Key != "" && restored.Key != listed.Key && (listed.Key != "" || listed.Removed)
		if differs && !slices.Contains(r.keyed, i) {
			choices.WriteString(r.describeChoice(i, restored.Key, in))
		}
	}
	if choices.Len() > 0 {
		return fmt.Errorf("%s and the backup differ in the replicas' keys, so this host has not voted\n%s"+
			"Ask each of these replicas' operators which key is in use now, and repeat the command with its flag. "+
			"The votes match only if all organisations choose the same keys", r.config, &choices)
	}

	current, _ := keyOwners(r.own, r.keyFiles()) // The restore itself reports an unreadable key.
	if usable, _ := keyOwners(next, r.keyFiles()); current[r.Index] == "" || len(usable) > 0 {
		return nil
	}

	const excluded = "this host's key would not be in the restored cluster"
	key := r.own.Nodes[r.Index].Key
	if r.isRetired(r.Index, in) {
		return fmt.Errorf("%s, because it was retired before the backup; name the replica's current key file with --key, "+
			"and add -i %d", excluded, r.Index)
	}
	return fmt.Errorf("%s; if it is newer than the backup, every organisation must vote again with --replica-key %d=%s",
		excluded, r.Index, key)
}

// describeChoice lists the two keys of replica i, each with the flag that chooses it.
func (r *recovery) describeChoice(i int, restored string, in *openBackup) string {
	key := r.own.Nodes[i].Key
	other := fmt.Sprintf("for the file's key:    --replica-key %d=%s", i, key)
	switch {
	case r.own.Nodes[i].Removed:
		other = fmt.Sprintf("to remove it, as the file does:  --remove %d", i)
	case r.isRetired(i, in):
		other = fmt.Sprintf("the file's key, %s, was retired before the backup, so do not use it", key)
	}
	return fmt.Sprintf("replica %d\n  for the backup's key:  --replica-key %[1]d=%s\n  %s\n", i, restored, other)
}

// isRetired reports whether the backup proves that the key which this host's file has for replica i was retired. Only
// proofs that a file verifies count, or a false one could make a stolen key look like the newer one.
func (r *recovery) isRetired(i int, in *openBackup) bool {
	h := in.head.Header
	key := r.own.Nodes[i].Key
	name := fmt.Sprintf("nodes[%d].key", i)
	if h.Setting(name) == key { // The backup may have caught the change between its order and its epoch.
		return rules.ValuesOf(config.EncodeValues(h.Latest()))[name] != key
	}

	return slices.ContainsFunc([]*config.Config{r.own, in.from}, func(file *config.Config) bool {
		first, err := membership.FromFile(file)
		if err != nil {
			return false
		}
		_, retired := first.Follow(h.Chain).FormerIndex(key)
		return retired
	})
}
