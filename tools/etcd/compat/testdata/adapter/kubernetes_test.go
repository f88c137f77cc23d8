package testserver

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"k8s.io/apiserver/pbfttest"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// NewTestConfig returns a configuration, of which RunEtcd uses only the interval of progress notifications.
func NewTestConfig(testing.TB) *embed.Config { return new(embed.Config) }

// RunEtcd starts a cluster and a proxy in place of etcd. The client counts its reads, as the tests expect.
func RunEtcd(t testing.TB, cfg *embed.Config) *kubernetes.Client {
	if cfg == nil {
		cfg = NewTestConfig(t)
	}
	addr := pbfttest.Address()
	pbfttest.Start(t, "").Proxy(addr, cfg.WatchProgressNotifyInterval)
	c, err := kubernetes.New(clientv3.Config{Endpoints: []string{addr}, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	lists := storagetesting.NewKubernetesRecorder(c.Kubernetes)
	c.KV, c.Kubernetes = storagetesting.NewKVRecorder(c.KV, lists), lists
	return c
}
