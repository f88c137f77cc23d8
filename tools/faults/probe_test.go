//go:build linux

package main

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func TestARefusalCountsOnlyWhileTheProbeIsWaiting(t *testing.T) {
	const cancelled = 499
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want bool
	}{
		{t.Context(), io.EOF, true},
		{t.Context(), &cluster.HTTPError{Code: http.StatusServiceUnavailable}, true},
		{t.Context(), &cluster.HTTPError{Code: http.StatusUnauthorized}, false},
		{t.Context(), &cluster.HTTPError{Code: cancelled}, false},
		{ended, &cluster.HTTPError{Code: cancelled}, true},
	} {
		if got := transient(c.ctx, c.err); got != c.want {
			t.Errorf("transient(%v, %#v) = %t, want %t", c.ctx, c.err, got, c.want)
		}
	}
}

func TestTheProbeSignsLikeTheVectorInTheManual(t *testing.T) {
	manual, err := os.ReadFile("../../docs/reference/signing.md")
	if err != nil {
		t.Fatal(err)
	}
	var seed, id [32]byte
	for i := range seed {
		seed[i], id[i] = byte(i), byte(0xa0+i)
	}
	p := &probe{key: ed25519.NewKeyFromSeed(seed[:]), clusterID: id[:]}
	got := hex.EncodeToString(p.sign(operation{Client: "alice", Number: 7, Op: "put colour green"}, 0))
	if !strings.Contains(strings.Join(strings.Fields(string(manual)), ""), got) {
		t.Errorf("the signature %s is not among the vectors of docs/reference/signing.md", got)
	}
}
