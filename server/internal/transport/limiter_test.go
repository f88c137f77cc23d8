package transport

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAWrongKeyIsAWarningAtBothEndsOnceItLasts(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		lns, addrs := addrsOf(t, 2)
		addrs = append(addrs, "", "")
		ends := []*node{
			serve(t, 0, lns[0], addrs, keyed),
			serve(t, 1, lns[1], addrs, keyed, func(o *Options, _ *node) { o.Key = keyOf(5) }),
		}
		for _, want := range []bool{false, true} {
			time.Sleep(wait.GracePeriod * 3 / 4)
			for i, n := range ends {
				if log := n.log.String(); strings.Contains(log, "WARN") != want {
					t.Errorf("replica %d has warned: %t, want %t:\n%s", i, !want, want, log)
				}
			}
		}
	})
}

func TestACallerThatHangsUpIsNotAStranger(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		n := alone(t, keyed)
		for _, sent := range []string{"", "GET / HTTP/1.1\r\n\r\n"} {
			c, err := testport.Dial(t.Context(), n.addr)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Write([]byte(sent))
			c.Close()
			time.Sleep(time.Second)
			if log := n.log.String(); strings.Contains(log, `WARN msg="stranger`) != (sent != "") {
				t.Errorf("after a caller has sent %q, the log is:\n%s", sent, log)
			}
		}
	})
}

func TestHarmlessLinesDoNotCrowdOutAWarning(t *testing.T) {
	var out strings.Builder
	var links topic
	log := slog.New(slog.NewTextHandler(&out, nil))
	for range 10 * logBurst {
		links.say(log, slog.LevelInfo, "harmless")
	}
	links.say(log, slog.LevelWarn, "trouble")
	if !strings.Contains(out.String(), "trouble") {
		t.Errorf("the log lacks the warning:\n%s", &out)
	}
}

func TestTheEndOfAnOutageIsAlwaysLogged(t *testing.T) {
	var out strings.Builder
	var links topic
	log := slog.New(slog.NewTextHandler(&out, nil))
	for range 10 * logBurst {
		links.say(log, slog.LevelInfo, "down")
		links.say(log, slog.LevelInfo, "down")
		links.resolve(log, "up")
	}

	if !strings.HasSuffix(out.String(), "msg=up\n") || strings.Count(out.String(), "\n") > 4*logBurst {
		t.Errorf("the log is too long, or does not end with the link being up:\n%s", &out)
	}
}
