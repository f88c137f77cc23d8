//go:build linux

package compat

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

func TestKubernetesSuite(t *testing.T) {
	s := copySuite(t, "k8s.io/apiserver@v0.37.2", "h1:9Jq73PeHAA0RThpW7ou6lBcO2+SxLcPrAgleONSMUNQ=")
	s.add("kubernetes", "pkg/storage/etcd3/testserver/test_server.go")
	s.run("pkg/storage/etcd3", "*")
}

func TestEtcdSuite(t *testing.T) {
	s := copySuite(t, "go.etcd.io/etcd/tests/v3@v3.7.4", "h1:/fm5Fwsn5e/TB50jwuXnggbWMIwDgcujSgnGTte4d9Q=")
	// The module refers to its neighbours in etcd's repository. The cache is not needed for the selected tests.
	s.edit("go.mod", `(?m)^.*(=> \.\./|etcd/cache/).*\n`, "")
	check(t, os.Remove(filepath.Join(s.dir, "integration/cache_test.go")))
	s.add("etcd", "framework/integration/standin.go")
	for pattern, replacement := range map[string]string{
		`type Member struct \{`:          "$0\nfront *front",
		`c\.Launch\(t\)`:                 "c.startStandIn(t); $0",
		`go m\.GRPCServer\.Serve\(`:      "m.front.serve(",
		`\(m \*Member\) Close\(\) \{`:    "$0\nm.front.stop()",
		`c\.WaitMembersMatch\(t, c\..*`:  "", // A proxy lists only itself.
		`m\.ClientURLs\S* \+ "/metrics"`: `"http://" + m.front.addr + "/metrics"`,
	} {
		s.edit("framework/integration/cluster.go", pattern, replacement)
	}
	s.run("integration", "v3_kv", "v3_grpc", "v3_lease", "v3_stm", "v3*election*", "v3lock_grpc", "txn_*")
	s.run("integration/clientv3", "kv", "txn", "namespace", "mirror", "ordering_*")
	for _, name := range []string{"concurrency", "experimental/recipes", "lease", "naming", "watch"} {
		s.run("integration/clientv3/"+name, "*")
	}
}

// A suite is a temporary copy of another project's module, whose tests use this service in place of etcd.
type suite struct {
	t        *testing.T
	dir      string
	failures map[string]string // failures holds the reason for each test that is known to fail.
}

func copySuite(t *testing.T, module, sum string) *suite {
	skipUnlessAsked(t)
	s := &suite{t: t, dir: t.TempDir(), failures: map[string]string{}}
	download := exec.Command("go", "-C", s.dir, "mod", "download", "-json", module)
	out, err := download.Output()
	var found struct{ Dir, Sum string }
	if err != nil || json.Unmarshal(out, &found) != nil || found.Sum != sum {
		t.Fatalf("cannot download %s with the checksum %s: %v\n%s", module, sum, err, out)
	}
	check(t, os.CopyFS(s.dir, os.DirFS(found.Dir)))
	s.add("cluster", "pbfttest/cluster.go")
	for paragraph := range strings.SplitSeq(readFile(t, "testdata/failures.txt"), "\n\n") {
		lines := strings.Split(paragraph, "\n\t")
		for _, name := range lines[1:] {
			s.failures[strings.TrimSpace(name)] = lines[0]
		}
	}
	return s
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

// add copies one of the adapter's files into the module.
func (s *suite) add(name, to string) {
	writeFile(s.t, filepath.Join(s.dir, to), readFile(s.t, "testdata/adapter/"+name+"_test.go"))
}

// edit replaces all matches of a pattern. There must be one, or else the suite might end up testing etcd.
func (s *suite) edit(file, pattern, replacement string) {
	path, re := filepath.Join(s.dir, file), regexp.MustCompile(pattern)
	text := readFile(s.t, path)
	if !re.MatchString(text) {
		s.t.Fatalf("%s has no match for %s", file, pattern)
	}
	writeFile(s.t, path, re.ReplaceAllString(text, replacement))
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)

// run runs the tests in those files of a package whose names, without _test.go, match one of the patterns.
func (s *suite) run(pkg string, patterns ...string) {
	dir := filepath.Join(s.dir, pkg)
	// With -trimpath, Go's cache also serves the next copy. Kubernetes compiles much faster without optimisation.
	compile := sync.OnceValues(exec.Command("go", "-C", dir, "test", "-c", "-o", "suite", "-mod=mod", "-trimpath",
		"-vet=off", "-ldflags=-s -w", "-gcflags=k8s.io/api...=-N -l -dwarf=false",
		"-gcflags=k8s.io/client-go/...=-N -l -dwarf=false").CombinedOutput)
	for _, pattern := range patterns {
		files, err := filepath.Glob(filepath.Join(dir, pattern+"_test.go"))
		if len(files) == 0 {
			s.t.Fatalf("%s has no tests in %s: %v", pkg, pattern, err)
		}
		for _, file := range files {
			for _, match := range testFunction.FindAllStringSubmatch(readFile(s.t, file), -1) {
				s.t.Run(match[1], func(t *testing.T) {
					if out, err := compile(); err != nil {
						t.Fatalf("%s does not compile: %v\n%s", pkg, err, out)
					}
					t.Parallel()
					s.judge(t, dir, match[1])
				})
			}
		}
	}
}

// judge runs one test in a process of its own, so that a panic or a hang affects no other. Many of these tests have
// time limits that a busy machine misses, so each gets three attempts to end as expected.
func (s *suite) judge(t *testing.T, dir, name string) {
	reason, listed := s.failures[name]
	limit := "5m"
	if listed {
		limit = "1m"
	}
	for attempt := 1; attempt <= 3; attempt++ {
		cmd := direct(exec.Command("./suite", "-test.v", "-test.run=^"+name+"$", "-test.timeout="+limit))
		cmd.Dir = dir
		cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir(),
			"PBFT="+cluster.Program(t, "pbft"), "PBFTD="+cluster.Program(t, "pbftd"))
		out, err := cmd.Output()
		switch {
		case err != nil && listed:
			t.Skip("known failure: ", reason)
		case err != nil:
			t.Logf("attempt %d: %v\n%s", attempt, err, excerpt(out, err))
		case !strings.Contains(string(out), "--- PASS: "+name+" "):
			t.Skipf("the test skips itself:\n%s", excerpt(out, nil))
		case !listed || strings.HasPrefix(reason, "Sometimes"):
			return
		}
	}
	if listed {
		t.Fatal("the test passes; remove it from testdata/failures.txt")
	}
	t.Fatal("the test fails, and is not in testdata/failures.txt")
}

var routine = regexp.MustCompile(`(?m)^(=== |\s*(logger\.go:|.*Creating listener|--- PASS)|.*\bINFO\b).*\n`)

// excerpt shortens the output of a test to what may explain its outcome.
func excerpt(out []byte, err error) []byte {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		out = append(out, exit.Stderr...)
	}
	out = routine.ReplaceAll(out, nil)
	return out[:min(len(out), 4<<10)]
}
