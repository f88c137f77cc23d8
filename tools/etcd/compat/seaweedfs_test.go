//go:build linux

package compat

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

const filerConfig = "[etcd]\nenabled = true\nservers = %q\nkey_prefix = \"weed\"\ntimeout = \"1m\"\n"

func TestSeaweedFS(t *testing.T) {
	weed := need(t, "WEED", "weed", "conda-forge's seaweedfs")
	underEachFault(t, func(t *testing.T, to target) {
		dir, filer := t.TempDir(), testport.Reserve(t)
		writeFile(t, filepath.Join(dir, "filer.toml"), fmt.Sprintf(filerConfig, to.addr))
		cmd := direct(exec.Command(weed, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-filer",
			"-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.max=20", fmt.Sprint("-filer.port=", filer)))
		for _, name := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port.grpc") {
			cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%d", name, testport.Reserve(t)))
		}
		cmd.Dir = dir
		cluster.Background(t, cmd)
		call := func(method, path, body, want string) error {
			request, err := http.NewRequest(method, "http://"+testport.Addr(filer)+path, strings.NewReader(body))
			check(t, err)
			r, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer func() { _ = r.Body.Close() }()
			text, err := io.ReadAll(r.Body)
			if got := r.Status + " " + string(text); !strings.HasPrefix(got, want) {
				return fmt.Errorf("%s %s: got %q, want %q", method, path, got, want)
			}
			return err
		}
		cluster.Await(t, func() error { return call("PUT", "/large/file", "green", "201") })
		to.disturb()

		// Copying the file's entry is much quicker than uploading as many files.
		c, ctx := cluster.Client(t, to.addr), t.Context()
		const key = "weed/large\x00file"
		entry, err := c.Get(ctx, key)
		if err != nil || entry.Count != 1 {
			t.Fatalf("the file's entry is %v, with the error %v", entry, err)
		}
		for i := range 101 {
			var puts []clientv3.Op
			for k := range 100 {
				puts = append(puts, clientv3.OpPut(fmt.Sprint(key, 100*i+k), string(entry.Kvs[0].Value)))
			}
			_, err = c.Txn(ctx).Then(puts...).Commit()
			check(t, err)
		}
		check(t, call("GET", "/large/file10099", "", "200 OK green"))
		check(t, call("DELETE", "/large?recursive=true", "", "204"))
		check(t, call("GET", "/large/file10099", "", "404"))
		etcdctl{t, to.addr}.want("get --prefix weed/large --count-only -w fields", `"Count" : 0`)
	})
}
