//go:build linux

package compat

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// BenchmarkLoginBesideOldPasswords changes a password while 40 of etcd's Go clients are renewing leases with the old
// one. The first login with the new password has to run bcrypt, at cost 10, so it is reported separately.
func BenchmarkLoginBesideOldPasswords(b *testing.B) {
	const (
		green = "root:$2a$10$g2bLo6XmAMRuD8v34PU8KudPd49Un0rJGN8PDJx6QebF5RBRoetd."
		blue  = "root:$2y$10$dSJ9Pbwy/JXdP9GfhgNW0.Jue0JzR3/3lbyzc2CzH4MfxM6CT5Tx2"
	)
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}

	file := filepath.Join(b.TempDir(), "users")
	must(os.WriteFile(file, []byte(green), 0o600))
	p := cluster.Start(b, cluster.Options{}).StartProxy("--users-file", file)

	for range 40 {
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{p.Addr}, Username: "root", Password: "green", Logger: zap.NewNop(),
		})
		must(err)
		b.Cleanup(func() { _ = c.Close() })

		lease, err := c.Grant(b.Context(), 600)
		must(err)
		renewals, err := c.KeepAlive(b.Context(), lease.ID)
		must(err)
		<-renewals
	}

	newcomer := cluster.Client(b, p.Addr)
	_, err := newcomer.AuthStatus(b.Context())
	must(err)
	logIn := func() {
		ctx, cancel := context.WithTimeout(b.Context(), cluster.Patience)
		defer cancel()
		_, err := newcomer.Authenticate(ctx, "root", "blue")
		must(err)
	}

	must(os.WriteFile(file, []byte(blue), 0o600))
	time.Sleep(3 * time.Second) // By then, all the clients are trying to log in again.

	began := time.Now()
	logIn()
	first := time.Since(began)

	for b.Loop() {
		b.StopTimer()
		time.Sleep(230 * time.Millisecond) // The logins must fall on different moments of the clients' retries.
		b.StartTimer()
		logIn()
	}
	b.ReportMetric(first.Seconds(), "s/first")
}
