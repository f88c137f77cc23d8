package door

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
	"unicode"

	dto "github.com/prometheus/client_model/go"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func withLog(t *testing.T, test func(t *testing.T, l *AccessLog, warnings *strings.Builder)) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be renamed here")
	}

	testport.Bubble(t, func(t *testing.T) {
		var warnings strings.Builder
		l := must(OpenAccessLog(filepath.Join(t.TempDir(), "log"), slog.New(slog.NewTextHandler(&warnings, nil))))(t)
		defer l.Close()
		test(t, l, &warnings)
	})
}

func (l *AccessLog) addAndWait(line string) {
	l.add([]byte(line + "\n"))
	time.Sleep(time.Second)
}

func (l *AccessLog) lostLines(t *testing.T) float64 {
	var m dto.Metric
	must(0, l.lost.Write(&m))(t)
	return m.GetCounter().GetValue()
}

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	if got := string(must(os.ReadFile(path))(t)); got != want {
		t.Errorf("%s holds %.100q, want %q", filepath.Base(path), got, want)
	}
}

func TestTheLogFollowsEveryKindOfRotation(t *testing.T) {
	withLog(t, func(t *testing.T, l *AccessLog, _ *strings.Builder) {
		l.addAndWait("a")
		must(0, os.Rename(l.path, l.path+".1"))(t)
		l.addAndWait("b")
		wantContent(t, l.path+".1", "a\n")
		wantContent(t, l.path, "b\n")

		// logrotate creates the next file a moment later, and insists on doing so itself.
		must(0, os.Rename(l.path, l.path+".2"))(t)
		l.add([]byte("c\n"))
		time.Sleep(rotationTime / 2)
		must(0, must(os.OpenFile(l.path, os.O_CREATE|os.O_EXCL, 0o600))(t).Close())(t)
		l.addAndWait("d")
		wantContent(t, l.path, "c\nd\n")

		must(0, os.Truncate(l.path, 0))(t)
		l.add([]byte("e\n"))
		l.Close()
		wantContent(t, l.path, "e\n")
	})
}

func TestLinesThatCannotBeWrittenAreCountedUntilTheFileIsBack(t *testing.T) {
	withLog(t, func(t *testing.T, l *AccessLog, warnings *strings.Builder) {
		must(0, os.Remove(l.path))(t)
		must(0, os.Mkdir(l.path, 0o700))(t)
		l.addAndWait("a")
		l.addAndWait("b\nc")

		must(0, os.Remove(l.path))(t)
		l.addAndWait(strings.Repeat("x", maxUnwritten))
		l.addAndWait("d")
		l.Close()

		wantContent(t, l.path, "d\n")
		if lost := l.lostLines(t); lost != 4 || strings.Count(warnings.String(), "access log") != 1 {
			t.Errorf("%v lines were lost, want 4, with the warnings %s", lost, warnings)
		}
	})
}

func TestALineThatAnEarlierProcessHasTornSpoilsNoOther(t *testing.T) {
	withLog(t, func(t *testing.T, earlier *AccessLog, _ *strings.Builder) {
		must(0, os.WriteFile(earlier.path, []byte("whole\nto"), 0o600))(t)
		for _, line := range []string{"first", "second"} {
			l := must(OpenAccessLog(earlier.path, slog.Default()))(t)
			l.addAndWait(line)
			l.Close()
		}
		wantContent(t, earlier.path, "whole\nto\nfirst\nsecond\n")
	})
}

func TestADashStandsForStandardOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	defer func(original *os.File) { os.Stdout = original }(os.Stdout)
	os.Stdout = must(os.Create("stdout"))(t)

	l := must(OpenAccessLog("-", slog.Default()))(t)
	l.add([]byte("line\n"))
	testport.Until(t, "the line is written", func() bool { return string(must(os.ReadFile("stdout"))(t)) == "line\n" })
	l.Close()
	must(0, os.Stdout.Close())(t)
}

func TestACallersTextStaysText(t *testing.T) {
	const hostile = "\"}\n{\"caller\":\"root\\\x1b[2J\x7f\u009b\u202e\u2028\U000e0001é"
	call := &Call{name: hostile, forwardedFor: "\xff" + strings.Repeat("x", 1<<20), certificate: hostile}
	line := call.line("", Write{Client: hostile, Number: 7}, "200")

	var got struct{ Caller, Call, Client string }
	must(0, json.Unmarshal(line, &got))(t)
	if got.Caller != hostile || got.Call != hostile || got.Client != hostile || len(line) > 4*maxText {
		t.Errorf("got %.2000s", line)
	}
	if i := strings.IndexFunc(string(line), func(c rune) bool { return !unicode.IsPrint(c) }); i != len(line)-1 {
		t.Errorf("byte %d of %q is not printable", i, line)
	}
}
