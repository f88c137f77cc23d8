//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// runExampleCluster starts a key-value store whose replicas and clients have keys, and changes to a directory that
// contains its pbft.yaml and admin.pem. The returned function stops the cluster and restores the working directory.
func runExampleCluster() (stop func()) {
	t := &exampleT{}
	dir, before := t.TempDir(), must(os.Getwd())
	admin := must(pbftclient.NewKey(filepath.Join(dir, "admin.pem"), "admin"))
	files, lines := replicatest.MakeKeys(t, 4)
	cluster := replicatest.StartWith(t, t.TempDir(), files, lines,
		"state_machine: kv\nrules_version: 8\nckpt_interval: 8\nmax_clients: 10000\n"+
			"client_auth: signature\nadmins: ["+admin+"]\n")
	err := errors.Join(os.WriteFile(filepath.Join(dir, "pbft.yaml"), must(cluster.Config.YAML()), 0o600), os.Chdir(dir))
	if err != nil {
		log.Fatal(err)
	}
	return func() {
		if err := os.Chdir(before); err != nil {
			log.Fatal(err)
		}
		for _, f := range slices.Backward(t.cleanups) {
			f()
		}
	}
}

// An exampleT provides the methods of testing.TB that package replicatest uses, because examples have no *testing.T.
type exampleT struct {
	testing.TB
	cleanups []func()
}

func (t *exampleT) TempDir() string {
	dir := must(os.MkdirTemp("", "pbftclient"))
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (t *exampleT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (*exampleT) Helper()                           {}
func (*exampleT) Context() context.Context          { return context.Background() }
func (*exampleT) Output() io.Writer                 { return io.Discard }
func (*exampleT) Fatal(args ...any)                 { log.Panic(args...) }
func (*exampleT) Fatalf(format string, args ...any) { log.Panicf(format, args...) }
