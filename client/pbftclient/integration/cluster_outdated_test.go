//go:build !quick

package integration_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestARunningClientReportsAnotherClusterAndRecovers(t *testing.T) {
	t.Parallel()
	for _, start := range []func(testing.TB, int, string) *replicatest.Cluster{
		replicatest.StartSigned, replicatest.Start,
	} {
		testport.Simulate(t, func(t *testing.T) {
			cluster := start(t, 4, "")
			o := pbftclient.FromConfig(cluster.Config)
			if o.Signed {
				o.Key, o.ClientID = cluster.Admin, "admin"
			}
			client, err := pbftclient.New(o)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			check := func(want error) {
				t.Helper()
				time.Sleep(15 * time.Second)
				if err := private.Of(client).Unusable(); !errors.Is(err, want) {
					t.Errorf("the idle client reports %v, want %v", err, want)
				}
				if _, err := client.Submit(deadline(t), []byte("x")); !errors.Is(err, want) {
					t.Errorf("Submit returned %v, want %v", err, want)
				}
			}
			check(nil)
			own, other := cluster.Config, *cluster.Config
			other.ClusterID, other.DataDir = crypto.ClusterID{9}, t.TempDir()
			cluster.Stop()
			cluster.Config = &other
			cluster.RestartAll()
			check(pbftclient.ErrOutdatedConfig)
			cluster.Stop()
			cluster.Config = own
			cluster.RestartAll()
			check(nil)
		})
	}
}

// replaceCluster starts another cluster at the same addresses, and gives its clients time to notice.
func replaceCluster(t *testing.T, cluster *replicatest.Cluster) {
	t.Helper()
	other := *cluster.Config
	other.ClusterID = crypto.ClusterID{9}
	other.DataDir = t.TempDir()

	cluster.Stop()
	cluster.Config = &other
	cluster.RestartAll()
	time.Sleep(15 * time.Second)
}

func TestHistoryReportsAnOutdatedConfiguration(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		client := join(t, cluster, "admin", cluster.Admin)
		if _, err := client.Submit(deadline(t), []byte("x")); err != nil {
			t.Fatal(err)
		}
		replaceCluster(t, cluster)

		var last error
		for _, err := range client.History(deadline(t), 1) {
			last = err
		}
		if !errors.Is(last, pbftclient.ErrOutdatedConfig) {
			t.Errorf("History ended with %v, want ErrOutdatedConfig", last)
		}
	})
}

func TestACallThatWaitedForItsTwinDoesNotClaimThatNothingWasSent(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		session, err := join(t, cluster, "admin", cluster.Admin).Session("admin")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := session.SubmitNumber(deadline(t), 1, []byte("x")); err != nil {
			t.Fatal(err)
		}

		// Without a quorum, one call sends the request and gets no answer, while the other waits behind it.
		cluster.StopReplica(2)
		cluster.StopReplica(3)
		errs := make(chan error, 2)
		for range cap(errs) {
			go func() {
				_, err := session.SubmitNumber(deadline(t), 2, []byte("y"))
				errs <- err
			}()
		}
		time.Sleep(time.Second)
		replaceCluster(t, cluster)

		for range cap(errs) {
			err := <-errs
			if errors.Is(err, pbftclient.ErrNotSent) || !errors.Is(err, pbftclient.ErrOutcomeUnknown) {
				t.Errorf("got %v, want an unknown outcome", err)
			}
			if !errors.Is(err, pbftclient.ErrOutdatedConfig) {
				t.Errorf("got %v, want ErrOutdatedConfig as the cause", err)
			}
		}
	})
}
