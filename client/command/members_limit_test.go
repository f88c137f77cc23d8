//go:build !quick

package command

import (
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestALowerLimitMustLeaveEtcdRoomToDelete(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: etcd", "rules_version: 9", "ckpt_interval: 8")
		client := r.AdminClient()
		author, approver := r.twoApprovers(t)
		id := author.propose(t, "member", "set", "max_state_bytes=1MiB")

		for key := range byte(12) {
			put := op.Request{Kind: op.Put, Span: op.Span{Key: []byte{key}}, Value: make([]byte, 100<<10)}
			sure(client.Submit(t.Context(), (&op.Op{Kind: op.KindRequest, Request: put}).Encode()))
		}

		const reason = "might refuse even deletions"
		approver.wants(t, exitApplication, reason, "approve", id)
		author.wants(t, exitApplication, reason, "member", "set", "max_state_bytes=1MiB")
		author.wants(t, exitApplication, reason, "member", "set", "max_state_bytes=1250KiB", "--force")
		author.propose(t, "member", "set", "max_state_bytes=2MiB")
	})
}
