//go:build !quick

package command

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestStatusReportsTheProgressOfAStateTransfer(t *testing.T) {
	said := func(n, pieces, done, bytes, ms uint64) *pbftv1.GetStatusResponse {
		return &pbftv1.GetStatusResponse{
			Installing: n, StateTransfer: &pbftv1.StateTransfer{Pieces: pieces, PiecesDone: done, Bytes: bytes, ElapsedMs: ms},
		}
	}
	for _, tt := range []struct {
		now, before *pbftv1.GetStatusResponse
		want        string
	}{
		{&pbftv1.GetStatusResponse{}, nil, ""},
		{&pbftv1.GetStatusResponse{Installing: 128}, nil, ""}, // as an earlier release reports it
		{said(128, 0, 0, 0, 100), nil, "fetching the state at 128: comparing it with its own"},
		{said(128, 400, 0, 2e6, 100), nil, "fetching the state at 128: 0 %, 2.0 MB"},
		{said(128, 400, 100, 10e6, 4000), nil, "fetching the state at 128: 25 %, 10.0 MB at 2.5 MB/s, 12s left"},
		{said(128, 400, 200, 22e6, 5000), said(128, 400, 100, 10e6, 4000),
			"fetching the state at 128: 50 %, 22.0 MB at 12.0 MB/s, 2s left"},
		{said(256, 400, 100, 10e6, 4000), said(128, 400, 50, 1e6, 3000),
			"fetching the state at 256: 25 %, 10.0 MB at 2.5 MB/s, 12s left"},
	} {
		if got := transferText(tt.now, tt.before); got != tt.want {
			t.Errorf("%v: %q, want %q", tt.now, got, tt.want)
		}
	}
	s := said(128, 400, 0, 2e6, 100)
	s.StatusReason = "it is late"
	whole := &pbftclient.Status{Replicas: []pbftclient.ReplicaStatus{{Claim: s}}}
	reason := claimOf(whole, 0).GetStatusReason()
	if got := statusRemark(whole, nil, 0, reason); got != "it is late; fetching the state at 128: 0 %, 2.0 MB" {
		t.Errorf("the remark is %q, want the reason followed by the progress", got)
	}
}

func TestWatchRepeatsTheTableUntilItIsInterrupted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		b := newTestbed("")
		b.options.config = r.file
		c, err := b.options.cluster()
		if err != nil {
			t.Fatal(err)
		}
		defer c.close()
		ctx, interrupt := context.WithCancel(t.Context())
		ticks := make(chan time.Time)
		go func() {
			ticks <- time.Time{} // received after the first table has been printed
			ticks <- time.Time{}
			interrupt()
		}()
		var withLast []bool
		err = b.watchStatus(ctx, c, ticks, func(s, before *pbftclient.Status) ([]byte, error) {
			withLast = append(withLast, before != nil)
			return statusTable(s, before, c.diagnose(s).Reason), nil
		}, true)
		if tables := strings.Count(b.stdout.String(), "INDEX"); err != nil || tables < 2 || withLast[0] || !withLast[1] {
			t.Errorf("got %d tables and error %v, want at least 2, with a previous status from the second on", tables, err)
		}
		if bytes.Contains(b.stdout.Bytes(), []byte(clearScreen)) {
			t.Error("the screen was cleared although the output is not a terminal")
		}
	})
}
