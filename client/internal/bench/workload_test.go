package bench

import (
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
)

func ops(t *testing.T, kind string, size int, seed uint64, count int) []string {
	t.Helper()
	o := &Options{workload: kind, prefix: "k", keys: 1000, size: size, seed: seed, connections: 1, duration: time.Second}
	if err := o.complete(); err != nil {
		t.Fatal(err)
	}
	w := newWorkload(o, 3)
	var all []string
	var buf []byte
	for range count {
		buf = w.next(buf)
		all = append(all, string(buf))
	}
	return all
}

func TestOperationsAreTheSameFromTheSameSeed(t *testing.T) {
	for _, kind := range []string{"log", "kv-put", "kv-mixed"} {
		a, b, c := ops(t, kind, 64, 1, 3000), ops(t, kind, 64, 1, 3000), ops(t, kind, 64, 2, 3000)
		if strings.Join(a, "\n") != strings.Join(b, "\n") {
			t.Errorf("%s: the same seed gave different operations", kind)
		}
		if strings.Join(a, "\n") == strings.Join(c, "\n") {
			t.Errorf("%s: a different seed gave the same operations", kind)
		}
	}
}

func TestOperationsHaveTheirSizeAndForm(t *testing.T) {
	for _, size := range []int{1, 5, 64, 4096, 4097} {
		for _, op := range ops(t, "log", size, 1, 50) {
			if len(op) != size {
				t.Fatalf("operation of %d bytes, want %d", len(op), size)
			}
		}
	}
	gets := 0
	for _, op := range ops(t, "kv-mixed", 40, 1, 1000) {
		verb, rest, _ := strings.Cut(op, " ")
		key, value, _ := strings.Cut(rest, " ")
		if len(key) != len("k000") || key[0] != 'k' {
			t.Fatalf("got the key %q in %q, want k followed by three digits", key, op)
		}
		switch {
		case verb == "get" && value == "":
			gets++
		case verb != "put" || len(op) != 40:
			t.Fatalf("got the operation %q, want a get, or a put of 40 bytes", op)
		}
	}
	if gets < 400 || gets > 600 {
		t.Errorf("%d of 1000 operations are reads, want between 400 and 600", gets)
	}
	for _, op := range ops(t, "kv-put", 9, 1, 10) {
		if len(op) != 9 || !strings.HasPrefix(op, "put k") || op[8] != ' ' {
			t.Errorf("the smallest operation is %q, want a put of 9 bytes with an empty value", op)
		}
	}
}

func TestEveryWorkloadKeepsToARandomPrefix(t *testing.T) {
	for kind := range workloads {
		o, other := parse(t, "--prefix web/ --workload "+kind)[0], parse(t, "--prefix web/ --workload "+kind)[0]
		op := string(newWorkload(o, 0).next(nil))
		key := strings.TrimPrefix(strings.TrimPrefix(op, "put "), "get ")
		if !strings.HasPrefix(o.prefix, "web/bench-") || o.prefix == other.prefix || !strings.HasPrefix(key, o.prefix) {
			t.Errorf("%s: two runs have the prefixes %q and %q, and the first sends %.40q", kind, o.prefix, other.prefix, op)
		}
	}

	if _, err := (&Options{prefix: "colour "}).keyPrefix(); err == nil {
		t.Error("a prefix may end the key before the random name")
	}
}

func TestOperationsCostNoAllocation(t *testing.T) {
	w := newWorkload(&Options{workload: "kv-put", keys: 100_000, size: 64, seed: 1}, 0)
	buf := w.next(nil)
	if n := testing.AllocsPerRun(2000, func() { buf = w.next(buf) }); n > 0 {
		t.Errorf("got %.2f allocations per operation, want 0", n)
	}
}

func TestBenchFillsInWhatWasNotGiven(t *testing.T) {
	for _, tt := range []struct {
		o                    Options
		outstanding, clients int
	}{
		{Options{connections: 1}, 100, 1},
		{Options{connections: 1, outstanding: 1000}, 1000, 2},
		{Options{connections: 1, outstanding: 10_000}, 10_000, 20},
		{Options{connections: 1, rate: 5}, 512, 1},
		{Options{connections: 200, outstanding: 200}, 200, 200},
	} {
		o := tt.o
		o.workload, o.keys, o.size, o.duration = "log", 10, 64, time.Second
		if err := o.complete(); err != nil || o.outstanding != tt.outstanding || o.clients != tt.clients {
			t.Errorf("got %d requests in flight from %d clients, want %d from %d (error: %v)",
				o.outstanding, o.clients, tt.outstanding, tt.clients, err)
		}
		sum := 0
		for i := range o.clients {
			n := share(o.outstanding, o.clients, i)
			if n < 1 {
				t.Errorf("client %d has no request in flight", i)
			}
			sum += n
		}
		if sum != o.outstanding {
			t.Errorf("the clients' shares of %d requests add up to %d", o.outstanding, sum)
		}
	}
}

func TestProcessesAreCountedOnce(t *testing.T) {
	one, two := process{"localhost", 7}, process{"other", 7}
	before := usage{replicas: map[process]processUsage{one: {100, 5}, two: {0, 5}}}
	after := usage{replicas: map[process]processUsage{
		one: {150, 6}, two: {30, 8},
		{"localhost", 8}: {1000, 100}, // started between the two samples
	}}
	if us, peak, started := after.cpuSince(&before); us != 80 || peak != 14 || started != 1 {
		t.Errorf("got %d us, %d bytes and %d started processes, want 80, 14 and 1", us, peak, started)
	}
}

func TestMicroBenchmarksHaveTheirSizesAndOneKeyPerClient(t *testing.T) {
	for _, tt := range []struct {
		kind, prefix string
		size         int
	}{
		{"0/0", "put k0042 ", 11},
		{"4/0", "put k0042 ", 4096},
		{"0/4", "get k0042", 9},
	} {
		o := parse(t, "--prefix k --overwrite --workload "+tt.kind)[0]
		w := newWorkload(o, 42)
		op, again := string(w.next(nil)), string(w.next(nil))
		if len(op) != tt.size || o.size != tt.size || !strings.HasPrefix(op, tt.prefix) || op != again {
			t.Errorf("%s: the operation has %d bytes, but %d are reported: %.20q", tt.kind, len(op), o.size, op)
		}
		if last := newWorkload(o, maxClients-1).next(nil); len(last) != tt.size ||
			!strings.Contains(string(last), "k9999") {
			t.Errorf("%s: the last client has the operation %.20q of %d bytes, want the usual size and the key k9999",
				tt.kind, last, len(last))
		}
		if n := testing.AllocsPerRun(100, func() { w.next(nil) }); n > 0 {
			t.Errorf("%s: got %v allocations per operation, want 0", tt.kind, n)
		}
	}
}

func TestAResultOfAnotherSizeIsAnError(t *testing.T) {
	big := []byte(strings.Repeat("v", 4096))
	tiny, get := micros["0/0"], micros["0/4"]
	for _, tt := range []struct {
		m    *micro
		r    pbftclient.Result
		want string
	}{
		{nil, pbftclient.Result{Value: big}, ""},
		{&tiny, pbftclient.Result{Value: []byte("OK")}, ""},
		{&tiny, pbftclient.Result{Value: []byte("18446744073709551615")}, ""},
		{&tiny, pbftclient.Result{Value: []byte("ERROR put needs a value: put K V")},
			`result of 32 bytes, want at most 20: "ERROR put needs`},
		{&get, pbftclient.Result{Value: big}, ""},
		{&get, pbftclient.Result{Value: []byte("NOT_FOUND")}, `result of 9 bytes, want 4096: "NOT_FOUND"`},
		{&get, pbftclient.Result{Value: big[1:]}, "result of 4095 bytes, want 4096"},
		{&get, pbftclient.Result{Gone: true, Size: 4096}, "the replicas kept only the digest of a result of 4096 bytes"},
	} {
		err := tt.m.check(&tt.r)
		if (err == nil) != (tt.want == "") || err != nil && !strings.HasPrefix(err.Error(), tt.want) {
			t.Errorf("%.40q: error %v, want %q", tt.r.Value, err, tt.want)
		}
	}
}
