//go:build !quick

package command

import (
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
)

const (
	mountV2 = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n" +
		"30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	mountV1 = "31 24 0:27 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n" +
		"32 24 0:28 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
)

// fakeRoot returns a file system with /proc/self/mountinfo, /proc/self/cgroup and the given files under /sys/fs/cgroup.
func fakeRoot(t *testing.T, mounts, groups string, files map[string]string) fs.FS {
	dir := t.TempDir()
	write := func(name, text string) {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("proc/self/mountinfo", mounts)
	write("proc/self/cgroup", groups)
	for name, text := range files {
		write("sys/fs/cgroup/"+name, text+"\n")
	}
	return os.DirFS(dir)
}

func TestTheLowestLimitOfAllEnclosingCgroupsCounts(t *testing.T) {
	type files = map[string]string
	const none = "9223372036854771712"
	for name, tt := range map[string]struct {
		mounts, groups string
		files          files
		want           int64
		from           string
	}{
		"v2 in a container": {mountV2, "0::/\n", files{"memory.max": "500", "memory.high": "max"}, 500, "memory.max"},
		"v2 without limit":  {mountV2, "0::/a\n", files{"a/memory.max": "max", "b/memory.max": "5"}, 0, ""},
		"v2 nested": {mountV2, "0::/a/b:c/d\n",
			files{"a/memory.max": "700", "a/b:c/memory.max": "300", "a/b:c/d/memory.max": "900"}, 300, "a/b:c/memory.max"},
		"v2 high": {mountV2, "0::/a\n",
			files{"a/memory.max": "500", "a/memory.high": "400"}, 400, "a/memory.high"},
		"v2 outside the namespace": {mountV2, "0::/../other\n", files{"memory.max": "500"}, 0, ""},
		"v1 nested": {mountV1, "5:cpu:/x\n4:memory:/a/b\n",
			files{"memory/a/memory.limit_in_bytes": "600", "memory/a/b/memory.limit_in_bytes": none,
				"memory/x/memory.limit_in_bytes": "1"},
			600, "memory/a/memory.limit_in_bytes"},
		"v1 without limit": {mountV1, "4:memory:/\n", files{"memory/memory.limit_in_bytes": none}, 0, ""},
		"v1 in a container, below a hidden limit": {
			"32 24 0:28 /docker/ab /sys/fs/cgroup/my\\040memory ro - cgroup cgroup rw,cpu,memory\n", "4:cpu,memory:/docker/ab\n",
			files{"my memory/memory.limit_in_bytes": none,
				"my memory/memory.stat": "rss 1\nhierarchical_memory_limit 800\ntotal_rss 2"},
			800, "my memory/memory.stat"},
		"v1 mount of another group": {"32 24 0:28 /docker/ab /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n",
			"4:memory:/docker/abc\n",
			files{"memory/memory.limit_in_bytes": "5"}, 0, ""},
		"both versions": {mountV1 + "33 24 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n", "4:memory:/a\n0::/b\n",
			files{"memory/a/memory.limit_in_bytes": "600", "unified/a/memory.max": "1"}, 600, "memory/a/memory.limit_in_bytes"},
		"nonsense":   {"- cgroup2\n1 2 - \n" + mountV2, "x\n0::/\n", files{"memory.max": "-1", "memory.high": "1G"}, 0, ""},
		"no cgroups": {},
	} {
		got := cgroupLimit(fakeRoot(t, tt.mounts, tt.groups, tt.files))
		if got.bytes != tt.want || strings.TrimPrefix(got.source, "/sys/fs/cgroup/") != tt.from {
			t.Errorf("%s: got %+v, want %d from %q", name, got, tt.want, tt.from)
		}
	}
}

func TestGOMEMLIMITWinsOverTheContainer(t *testing.T) {
	root := fakeRoot(t, mountV2, "0::/\n", map[string]string{"memory.max": "671088640"})
	if got := chooseLimit("", math.MaxInt64, root).forRuntime(); got != 576*mib {
		t.Errorf("in a container of 640 MiB the runtime gets %d MiB, want 576", got/mib)
	}
	if got := chooseLimit("1GiB", 1024*mib, root).forRuntime(); got != 1024*mib {
		t.Errorf("with GOMEMLIMIT=1GiB the runtime gets %d MiB, want 1024", got/mib)
	}
	if got := chooseLimit("off", math.MaxInt64, root); got.bytes != 0 {
		t.Errorf("with GOMEMLIMIT=off the limit is %+v, want none", got)
	}
}

func TestALimitLowersTheDefaultCachesOrLeadsToAWarning(t *testing.T) {
	for _, tt := range []struct {
		limit            int64
		replicas         int
		settings         string
		history, results int
		warning          string
	}{
		{4096, 1, "", 64, 64, ""},
		{512, 1, "max_state_bytes: 128 MiB", 32, 32, ""},
		{2048, 4, "max_state_bytes: 128 MiB", 32, 32, ""},
		{512, 1, "", 32, 32, "lower max_state_bytes"},
		{512, 1, "history_bytes: 1 GiB", 1024, 32, "even without a state"},
		{32, 1, "max_state_bytes: 1 MiB", 4, 4, "even without a state"},
	} {
		cfg, err := config.Parse("test", []byte("nodes: [{host: localhost, port: 30000}]\n"+tt.settings))
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		before := cfg.Digest()
		memoryLimit{tt.limit * mib, "a file"}.fit(cfg, tt.replicas, slog.New(slog.NewTextHandler(&out, nil)))
		if cfg.HistoryBytes != tt.history*mib || cfg.ResultCache != tt.results*mib || cfg.Digest() != before {
			t.Errorf("%+v: got a history of %d MiB and a result cache of %d MiB, or the digest has changed",
				tt, cfg.HistoryBytes/mib, cfg.ResultCache/mib)
		}
		if log := out.String(); strings.Contains(log, "WARN") != (tt.warning != "") || !strings.Contains(log, tt.warning) {
			t.Errorf("%+v: the log has a missing or unexpected warning:\n%s", tt, log)
		}
	}
}

func TestTheEstimateCountsTimersUnlessTheLanguageDoes(t *testing.T) {
	for language, warns := range []bool{true, false} {
		cfg := &config.Config{StateMachine: "program", RulesVersion: 5, AppVersion: uint64(language), MaxStateBytes: 1 << 30}

		var out strings.Builder
		memoryLimit{3072 * mib, "a file"}.fit(cfg, 1, slog.New(slog.NewTextHandler(&out, nil)))
		if strings.Contains(out.String(), "full of timers") != warns {
			t.Errorf("with language %d, the log has a missing or unexpected warning:\n%s", language, &out)
		}
	}
}

func TestGarbageDoesNotGrowWithTheState(t *testing.T) {
	p := &pacer{replicas: 1, maxPercent: gcPercentOnDisk}
	for _, tt := range []struct{ live, scanned, want int64 }{
		{0, 0, 100}, {20, 5, 100}, {240, 10, 20}, {8000, 10, 12}, {400, 300, 75},
	} {
		if got := p.percentFor(tt.live*mib, tt.scanned*mib); got != tt.want {
			t.Errorf("%+v: GOGC is %d", tt, got)
		}
	}
}

func TestThePacerFollowsTheHeapAndWarnsOnce(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	var out strings.Builder
	p := &pacer{replicas: 1, maxPercent: 100, limit: memoryLimit{100 * mib, fromEnvironment},
		log: slog.New(slog.NewTextHandler(&out, nil))}
	p.collected()
	defer p.stop()
	lowered := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.percent < 100
	}
	state := make([]byte, 4*garbageBytes)
	for end := time.Now().Add(time.Minute); !lowered(); runtime.GC() {
		if time.Now().After(end) {
			t.Fatal("GOGC was not lowered for a large heap")
		}
	}
	p.collected()
	p.stop()
	runtime.KeepAlive(state)
	if n := strings.Count(out.String(), "memory is nearly used up"); n != 1 {
		t.Errorf("the log has %d warnings, want one:\n%s", n, &out)
	}
}
