//go:build !quick

package main

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A replica halts if it cannot open a file. Each case opens more connections than the process may have files, and keeps
// them open. The bounds hold at every moment, so a slow machine cannot fail the test.
func TestCallersCannotUseUpTheFilesOfAProcess(t *testing.T) {
	longtest.Slow(t)
	const (
		files   = 512
		closing = 32 // This allows for connections that are being closed, and for files that come and go.
		request = "GET /none HTTP/1.1\r\nHost: localhost\r\n\r\n"
	)
	programs := build(t)
	for _, c := range []struct {
		name string
		port func(*lab) port
		text string // text is sent on each connection.
		most int
	}{
		{"silent callers of a replica", func(l *lab) port { return l.public }, "", files / 10},
		{"strangers at a replica", func(l *lab) port { return l.public.as("eve") }, request, files / 10},
		{"a client of a replica", func(l *lab) port { return l.public.as("bob") }, request, files / 10},
		{"the peer port", func(l *lab) port { return l.peer }, "", 64 + 4},
		{"silent callers of pprof", func(l *lab) port { return l.pprof }, "", 128},
		{"pprof", func(l *lab) port { return l.pprof }, request, 128},
		{"pbft serve", func(l *lab) port { return l.serve("serve --allow-anonymous --listen") }, request, files / 2},
		{"pbft ui", func(l *lab) port { return l.serve("ui --listen") }, request, 128},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, programs, files)
			p := c.port(l)
			openFiles := func() int {
				// A port accepts connections in order, so it has accepted all others once it reacts to a new one.
				_ = statusOf(l.send(p, request))
				n, err := testport.OpenFiles(p.pid)
				if err != nil {
					longtest.Unable(t, "%v", err)
				}
				return n
			}
			before := openFiles()
			for range files + 1 {
				if c.text == "" {
					l.dial(p)
				} else {
					testport.Until(t, "a new caller is served", func() bool { return statusOf(l.send(p, c.text)) != 0 })
				}
			}
			held := openFiles() - before
			t.Logf("the process holds %d connections", held)
			if held > c.most+closing {
				t.Errorf("the limit is %d", c.most)
			}
			l.grant(1) // The replica still works.
		})
	}
}
