//go:build !quick

package command

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestTheAdviceAfterATimeoutExecutesTheOperationOnce(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv\nckpt_interval: 8")
		for _, submit := range [][]string{{r.grantAlice(t), "submit"}, {"submit"}} {
			r.want(t, exitOK, "submit", "put a 1")
			testport.Spread(t, r.Config.Nodes, 1100*time.Millisecond)
			out := r.want(t, exitUnknown, append(submit, "--timeout", "11s", "cas a 1 2")...)
			_, flags, _ := strings.Cut(out, "repeat the command with: ")
			retry := append(submit, strings.Fields(flags)...)
			testport.Spread(t, r.Config.Nodes, time.Millisecond)
			for range 2 {
				if got := r.want(t, exitOK, append(retry, "cas a 1 2")...); got != "OK" {
					t.Errorf("%q printed %q, want the first result, OK", retry, got)
				}
			}
			r.want(t, exitReused, append(retry, "put b 1")...)
		}
	})
}

func TestTextForAnEtcdClusterIsRefusedAtEveryEntrance(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: etcd")
		r.wants(t, exitRefused, "pbft put", "submit", "put colour green")
		wantAll(t, r.startProxy(t)("/request", `{"id":[7,0],"data":"put colour green"}`), "400 ", "pbft put")

		_, err := r.postSigned(t, r.want(t, exitOK, "sign", "put colour green"))
		wantCode(t, err, codes.InvalidArgument)

		truncated := []byte{op.Version, byte(op.KindRequest)}
		r.wants(t, exitApplication, "has ignored", "submit", string(truncated))
	})
}
