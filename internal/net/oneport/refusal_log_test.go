package oneport_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// lines collects a log. It is safe for concurrent use.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *lines) with(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func TestATopicGetsOneLineInEachInterval(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var out lines
		log := oneport.NewRefusalLog(slog.New(slog.NewTextHandler(&out, nil)), time.Minute)
		for range 170 {
			log.Warn("alice", "closed")
			time.Sleep(time.Second)
		}

		if n := out.with("closed"); n != 3 {
			t.Errorf("the log has %d lines after almost three minutes, want 3", n)
		}
	})
}

func TestManyNoisyTopicsNeitherFloodTheLogNorHideAQuietOne(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var out lines
		log := oneport.NewRefusalLog(slog.New(slog.NewTextHandler(&out, nil)), time.Minute)

		// Fifty topics need five minutes for a line each, so the quiet one must have had its turn after six.
		for second := range 6*60 + 5 {
			for i := range 50 {
				log.Warn(fmt.Sprint(i), "noisy")
			}
			if second == 60 {
				log.Warn("bob", "quiet")
			}
			time.Sleep(time.Second)
		}

		if noisy, quiet := out.with("noisy"), out.with("quiet"); noisy > 10+6*10 || quiet != 1 {
			t.Errorf("the log has %d noisy and %d quiet lines, want at most 70, and 1", noisy, quiet)
		}
	})
}
