//go:build !quick

package integration_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A client with the right keys for all replicas is served. If the key that it has for one replica is wrong, it rejects
// only that replica.
func TestAClientTrustsTheKeysOfTheConfigurationAlone(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartKeyed(t, 4, "")
		o := pbftclient.FromConfig(cluster.Config)
		for name, keys := range map[string][]string{
			"right":     o.Keys,
			"one wrong": {o.Keys[1], o.Keys[1], o.Keys[2], o.Keys[3]},
		} {
			o.Keys = keys
			c, err := pbftclient.New(o)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Submit(t.Context(), []byte(name)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			c.Close()
		}
		o.Keys = nil
		o.Retry = 50 * time.Millisecond
		c, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Submit(ctx, []byte("plaintext")); err == nil ||
			!strings.Contains(err.Error(), "this port speaks TLS") {
			t.Errorf("without keys: got %v, want an error that the port speaks TLS", err)
		}
	})
}

func TestInvalidKeysAreRefused(t *testing.T) {
	o := pbftclient.Options{Replicas: []string{"127.0.0.1:1"}}
	for _, test := range []struct {
		keys []string
		want string
	}{
		{[]string{}, "0 keys for 1 replicas"},
		{[]string{"x"}, "key of replica 0 is not base64"},
	} {
		o.Keys = test.keys
		if _, err := pbftclient.New(o); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("keys %q: got %v, want %q", test.keys, err, test.want)
		}
	}
}
