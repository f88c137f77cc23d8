package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/wire"
)

const (
	redialFirst = 50 * time.Millisecond
	redialMost  = 2 * time.Second
)

// redial keeps the link to a peer with a smaller index up until Stop, with exponential
// backoff. A link that lasted for a while resets the backoff, and so does a new epoch.
func (p *peer) redial() {
	defer p.hangUp()
	pause := redialFirst
	for p.t.ctx.Err() == nil {
		e := p.t.epoch.Load()
		l, err := p.dial(e)
		if err == nil {
			began := time.Now()
			<-l.ended
			if err = l.cause(); time.Since(began) > redialMost {
				pause = redialFirst
			}
		} else if p.t.ctx.Err() == nil {
			p.failed(err)
			p.links.say(p.t.log, levelOf(err), "no link to peer", "peer", int(p.index), "addr", p.addr(), "err", err)
			if p.conn == nil || p.conn.GetState() != connectivity.Ready { // the peer is not at this address
				p.route.Add(1)
			}
		}
		// The connection outlives an epoch. Otherwise clients would have to wait until all pairs of
		// replicas had repeated their handshakes.
		wait := pause/2 + rand.N(pause/2)
		switch {
		case p.t.epoch.Load() != e:
			wait, pause = 0, redialFirst/2
		case errors.Is(err, errNewEpoch):
			wait, pause = redialFirst/5, redialFirst/2
		case p.epoch.Load() == number(e.start):
			p.hangUp()
		}
		select {
		case <-p.t.ctx.Done():
		case <-time.After(max(p.banned(), wait)):
		}
		pause = min(2*pause, redialMost)
	}
}

// levelOf returns a lower log level for a peer that is down than for one that refuses.
func levelOf(err error) slog.Level {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

func (p *peer) hangUp() {
	if p.conn != nil {
		_ = p.conn.Close() // no stream is open, so nothing can be lost
		p.conn = nil
	}
}

// dial makes one attempt: connection, Connect, Bulk, each with its hellos. On success
// the link is in use when dial returns.
func (p *peer) dial(e *epoch) (*link, error) {
	if p.conn == nil || p.conn.GetState() != connectivity.Ready {
		p.hangUp()
		conn, err := grpc.NewClient(wire.Target(p.addr()), append(slices.Clip(p.t.dial), grpc.WithTransportCredentials(shortQueue{p.channel}))...)
		if err != nil {
			return nil, fmt.Errorf("dialling %s: %w", p.addr(), err)
		}
		p.conn = conn
	}
	ctx, cancel := context.WithCancel(p.t.ctx)
	l := newLink(p, p.addr(), e, cancel)
	timeout := time.AfterFunc(helloTimeout, cancel)
	connect, bulk, err := p.open(ctx, e, pbftv1.NewPeerServiceClient(p.conn))
	if !timeout.Stop() && p.t.ctx.Err() == nil {
		err = status.Errorf(codes.DeadlineExceeded, "%s does not say hello within %s", p.addr(), helloTimeout)
	}
	if err == nil {
		err = p.hold(ctx, l) // immediate, because no other dial is running
	}
	if err != nil {
		err = p.explain(err)
		l.abandon(err)
		return nil, err
	}
	l.start(connect, func(stream) error { return nil }) // the hellos were exchanged already
	l.run(bulk, l.bulk)
	return l, nil
}

// open opens both streams. It fails at once if nobody listens: redial does the waiting.
func (p *peer) open(ctx context.Context, e *epoch, client pbftv1.PeerServiceClient) (connect, bulk stream, err error) {
	if connect, err = client.Connect(ctx, grpc.WaitForReady(false)); err != nil {
		return nil, nil, err
	}
	if err := p.introduce(connect, e); err != nil {
		return nil, nil, err
	}
	if bulk, err = client.Bulk(ctx, grpc.WaitForReady(false)); err != nil {
		return nil, nil, err
	}
	return connect, bulk, p.introduce(bulk, e)
}

// introduce sends the hello on a dialled stream and checks the answer.
func (p *peer) introduce(s stream, e *epoch) error {
	// After io.EOF, which means that the other end closed the stream, reading returns
	// the reason.
	if err := p.sayHello(s, e); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	h, err := readHello(s)
	if err != nil {
		return err
	}
	return p.t.checkAnswer(e, h, p.index)
}
