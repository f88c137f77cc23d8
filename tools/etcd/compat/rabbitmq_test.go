//go:build linux

package compat

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

const rabbitConfig = `listeners.tcp = none
distribution.listener.interface = 127.0.0.1
cluster_formation.peer_discovery_backend = etcd
cluster_formation.etcd.endpoints.1 = %s
`

func TestRabbitMQ(t *testing.T) {
	server := need(t, "RABBITMQ_SERVER", "rabbitmq-server", "conda-forge's rabbitmq-server")
	epmd := need(t, "EPMD", "epmd", "Erlang")
	underEachFault(t, func(t *testing.T, to target) {
		dir, port := t.TempDir(), fmt.Sprint(testport.Reserve(t))
		cluster.Background(t, exec.Command(epmd, "-address", "127.0.0.1", "-port", port))
		writeFile(t, filepath.Join(dir, "rabbitmq.conf"), fmt.Sprintf(rabbitConfig, to.addr))
		writeFile(t, filepath.Join(dir, "plugins"), "[rabbitmq_peer_discovery_etcd].")
		start := func(name string) *cluster.Process {
			cmd := direct(exec.Command(server))
			cmd.Dir = dir
			cmd.Env = append(cmd.Env, "HOME="+dir, "ERL_EPMD_PORT="+port, "ERL_EPMD_ADDRESS=127.0.0.1",
				"ERL_FLAGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}",
				"RABBITMQ_NODENAME="+name+"@localhost", fmt.Sprint("RABBITMQ_DIST_PORT=", testport.Reserve(t)),
				"RABBITMQ_CONFIG_FILE="+dir+"/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE="+dir+"/plugins",
				"RABBITMQ_MNESIA_BASE="+dir, "RABBITMQ_LOG_BASE="+dir, "RABBITMQ_LOGS=-")
			node := cluster.Background(t, cmd)
			t.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }) // The program is only a script.
			node.AwaitLog(t, "Server startup complete")
			return node
		}
		first := start("first")
		to.disturb()
		etcdctl{t, to.addr}.want("put recovered yes", "OK")
		start("second")
		// A node that fails to join also reports a complete start, but as a broker of its own.
		first.AwaitLog(t, "rabbit on node second@localhost up")
	})
}
