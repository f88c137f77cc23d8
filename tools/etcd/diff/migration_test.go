//go:build linux

package diff

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// A site is a directory in which a user types the commands of docs/etcd.md#move-from-etcd.
type site struct {
	*testing.T
	dir string
}

func newSite(t *testing.T) site { return site{t, t.TempDir()} }

func (s site) command(line ...string) *exec.Cmd {
	words := strings.Fields(strings.Join(line, " "))
	cmd := exec.Command(cluster.Program(s, words[0]), words[1:]...)
	cmd.Dir = s.dir
	return cmd
}

func (s site) run(line ...string) string {
	s.Helper()
	cmd, stderr := s.command(line...), new(strings.Builder)
	cmd.Stderr = stderr
	out, err := cmd.Output()
	if err != nil {
		s.Fatalf("%s: %v\n%s", cmd, err, stderr)
	}
	return string(out)
}

func (s site) refuses(text string, line ...string) {
	s.Helper()
	if out, err := s.command(line...).CombinedOutput(); err == nil || !strings.Contains(string(out), text) {
		s.Errorf("%s printed %q and ended with %v, want an error with %q", line, out, err, text)
	}
}

func (s site) ok(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s site) appendTo(name, text string) string {
	path := filepath.Join(s.dir, name)
	old, _ := os.ReadFile(path) // It may be a new file.
	s.ok(nil, os.WriteFile(path, append(old, text...), 0o600))
	return path
}

func (s site) serve() string {
	addr := testport.Addr(testport.Reserve(s))
	serve := s.command("pbft --key admin.pem serve --allow-anonymous --etcd", addr)
	cluster.Background(s, serve).AwaitLog(s, "Serving etcd's API")
	return addr
}

func (s site) save(addr string) string {
	file := filepath.Join(s.TempDir(), "snapshot.db")
	s.run("etcdctl --dial-timeout 1m --endpoints", addr, "snapshot save", file)
	return file
}

func (s site) restoreEtcd(file string, flags ...string) string {
	dir := s.TempDir()
	s.run("etcdutl snapshot status", file)
	s.run("etcdutl snapshot restore", file, "--data-dir", dir, strings.Join(flags, " "))
	return startEtcdIn(s.T, dir)
}

// host returns an address for replica i that no other process uses.
func host(i int) string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d:%d", 192+pid>>16, byte(pid>>8), byte(pid), 25000+i)
}

func (s site) importAlone(file string, flags ...string) string {
	s.run("pbftd import", file, ". --hosts", host(0)+","+host(1)+","+host(2)+","+host(3), strings.Join(flags, " "))
	cluster.Background(s, s.command("pbftd --all"))
	return s.serve()
}

// populate writes a history that has deletions, leases, several pages, and a compaction, whose revision it returns.
func (s site) populate(addr string) (compacted int64) {
	c, ctx := cluster.Client(s, addr), s.Context()
	for i := range 30 {
		lease, err := c.Grant(ctx, int64(3600+i))
		s.ok(lease, err)
		r, err := c.Txn(ctx).Then(
			clientv3.OpPut(fmt.Sprint("leased/", i%7), "", clientv3.WithLease(lease.ID)),
			clientv3.OpPut(fmt.Sprint("\xff/", i%20), strings.Repeat(fmt.Sprint(i), 40_000)),
			clientv3.OpDelete(fmt.Sprint("leased/", (i+3)%7))).Commit()
		s.ok(r, err)
		s.ok(c.Txn(ctx).Then(
			clientv3.OpPut("\xff\xff", "brief", clientv3.WithLease(lease.ID)),
			clientv3.OpDelete("\xff/8", clientv3.WithFromKey())).Commit())
		if i == 15 {
			compacted = r.Header.Revision
		}
	}
	s.ok(c.Compact(ctx, compacted, clientv3.WithCompactPhysical()))
	return compacted
}

// contents describes all that a client can learn about the keys, events and leases from a revision on.
func (s site) contents(addr string, from int64) (lines []string) {
	ctx, cancel := context.WithTimeout(s.Context(), cluster.Patience)
	defer cancel()
	c, revision := cluster.Client(s, addr), int64(0)
	note := func(v ...any) { lines = append(lines, fmt.Sprintln(v...)) }
	for _, at := range []int64{from, 0} {
		r, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(at))
		s.ok(r, err)
		revision = r.Header.Revision
		note(revision, r.Kvs)
	}
	_, err := c.Get(ctx, "any", clientv3.WithRev(from-1))
	note(err)
	watch := c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(from), clientv3.WithPrevKV())
	for seen := from; seen < revision; {
		r := <-watch
		s.ok(nil, errors.Join(r.Err(), ctx.Err()))
		for _, e := range r.Events {
			note(e.Type, e.Kv, e.PrevKv)
			seen = e.Kv.ModRevision
		}
	}
	list, err := c.Leases(ctx)
	s.ok(list, err)
	for _, l := range list.Leases {
		r, err := c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		s.ok(r, err)
		note(r.ID, r.GrantedTTL, r.Keys)
	}
	slices.Sort(lines[len(lines)-len(list.Leases):])
	return lines
}

func (s site) same(got, want []string) {
	s.Helper()
	if !slices.Equal(got, want) {
		s.Fatalf("the store holds\n%.150q\nwant\n%.150q", got, want)
	}
}

func TestAStoreMovesInAndOutUnchanged(t *testing.T) {
	s, old := newSite(t), startEtcd(t)
	compacted := s.populate(old)
	ours := s.importAlone(s.save(old))
	s.same(s.contents(ours, compacted), s.contents(old, compacted))
	compacted = s.populate(ours)
	s.same(s.contents(s.restoreEtcd(s.save(ours)), compacted), s.contents(ours, compacted))
}

func TestAnEmptyStoreKeepsItsBumpedRevision(t *testing.T) {
	s := newSite(t)
	old := s.restoreEtcd(s.save(startEtcd(t)), "--bump-revision 1000000000 --mark-compacted")
	s.same(s.contents(s.restoreEtcd(s.save(s.importAlone(s.save(old)))), 1e9), s.contents(old, 1e9))
}

func TestOrganisationsImportWithTheirOwnKeys(t *testing.T) {
	s := newSite(t)
	old := startEtcd(t)
	outdated := newSite(t).save(old)
	compacted := s.populate(old)
	file := s.save(old)

	sites := []site{s, newSite(t), newSite(t), newSite(t)}
	var descriptions, votes string
	for i, o := range sites {
		name := []string{"north", "south", "east", "west"}[i]
		descriptions = s.appendTo("all.txt", o.run("pbftd describe", host(i), "--name", name))
	}
	for _, o := range sites {
		o.run("pbftd assemble --set state_machine=etcd --set own_spaces=off", descriptions)
	}
	for _, o := range sites[1:] {
		votes = s.appendTo("all.vote", o.run("pbftd import", file))
	}

	s.run("pbftd import", outdated)
	s.refuses("A quorum agrees on another state", "pbftd recover finish", votes)
	s.appendTo("all.vote", s.run("pbftd import", file))
	s.refuses("--epoch 2", "pbftd recover finish", votes)
	for _, o := range sites[1:] {
		s.appendTo("all.vote", o.run("pbftd import --epoch 2", file))
	}

	for _, o := range sites {
		o.run("pbftd recover finish", votes)
		o.refuses("could replace its data", "pbftd import", file)
		cluster.Background(t, o.command("pbftd"))
	}
	s.same(s.contents(s.serve(), compacted), s.contents(old, compacted))
}

func TestAFailedImportLeavesNothingBehind(t *testing.T) {
	s, old := newSite(t), startEtcd(t)
	s.populate(old)
	file := s.save(old)
	whole, err := os.ReadFile(file)
	s.ok(nil, err)
	s.refuses("3/4 of max_state_bytes", "pbftd import --set max_state_bytes=1MiB", file, "new")
	s.refuses("no such file", "pbftd import missing new")
	s.refuses("damaged", "pbftd import", s.appendTo("empty", ""), "new")
	s.refuses("damaged", "pbftd import", s.appendTo("cut", string(whole[:1<<20])), "new")
	whole[len(whole)/2]++
	s.refuses("damaged", "pbftd import", s.appendTo("changed", string(whole)), "new")
	if _, err := os.Stat(filepath.Join(s.dir, "new")); err == nil {
		t.Error("the directory exists")
	}
}

func TestImportedTenantsGetAProxyAndASpaceEach(t *testing.T) {
	s, old := newSite(t), startEtcd(t)
	const etcdctl = "etcdctl --dial-timeout 1m --command-timeout 1m --endpoints"
	lease := strings.Fields(s.run(etcdctl, old, "lease grant 3600"))[1]
	s.run(etcdctl, old, "put /north/leader me --lease", lease)
	s.importAlone(s.save(old))
	as := map[string]string{}
	for _, name := range []string{"north", "south"} {
		s.run("pbft grant", name, s.run("pbft key", name+".pem"), "--rights submit")
		s.run("pbft space set /"+name+"/ --quota 100MiB --write", name)
		addr := testport.Addr(testport.Reserve(t))
		serve := s.command("pbft --key", name+".pem serve --allow-anonymous --etcd", addr)
		cluster.Background(t, serve).AwaitLog(t, "Serving etcd's API")
		as[name] = etcdctl + " " + addr + " --user " + name + ":password"
		s.run(as[name], "put /"+name+"/colour green")
	}
	for _, line := range []string{"put /north/colour red", "del --prefix /", "lease revoke " + lease, "compact 2"} {
		s.refuses("permission denied", as["south"], line)
	}
	s.run(as["north"], "lease keep-alive --once", lease)
	s.run(as["north"], "del --prefix /north/")
	s.run("pbft space remove /north/")
	s.refuses("permission denied", as["north"], "put /north/colour red")
	s.run("pbft revoke north")
	s.same(strings.Fields(s.run(as["south"], "get --prefix /")), []string{"/south/colour", "green"})
}

func TestAnImportCountsItsDataAndWarnsOfLeasesThatTenantsShare(t *testing.T) {
	s, old := newSite(t), startEtcd(t)
	c, shared := cluster.Client(t, old), clientv3.LeaseID(0)
	for _, keys := range []string{"/north/a /north/b /south/gone", "/north/c /south/a"} {
		lease, err := c.Grant(t.Context(), 3600)
		s.ok(lease, err)
		shared = lease.ID
		for key := range strings.FieldsSeq(keys) {
			s.ok(c.Put(t.Context(), key, "", clientv3.WithLease(lease.ID)))
		}
	}
	s.ok(c.Delete(t.Context(), "/south/gone"))
	out := cluster.Output(t, s.command("pbftd import", s.save(old), "new"))
	for _, want := range []string{"revision 7 (keys: 4, leases: 2)", fmt.Sprintf("prefixes: 1, such as %016x", shared)} {
		if strings.Count(out, want) != 1 {
			t.Errorf("the import printed %q, want %q once", out, want)
		}
	}
}
