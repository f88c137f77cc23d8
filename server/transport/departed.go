package transport

import (
	"context"
	"crypto/tls"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/server/message"
)

// A replica that was removed, or got another key, may not know of it yet when all others are in the next
// epoch already. They accept it for the hellos only, which tell it.

// Departed is who was a replica, or had another key, until an epoch began.
type Departed struct {
	Index int
	Addr  string // of its peer port
	Key   crypto.PublicKey
}

// departedTime is how long a replica tries to reach one that departed.
const departedTime = time.Minute

// tellDeparted tells those with smaller indexes; the others dial.
func (t *Transport) tellDeparted() {
	for _, d := range t.o.Departed {
		if d.Index >= t.o.Index {
			continue
		}
		dial := identity.Pinned(d.Key)
		dial.Certificates = []tls.Certificate{t.own}
		t.wg.Go(func() { t.tell(&d, credentials.NewTLS(dial)) })
	}
}

func (t *Transport) tell(d *Departed, channel credentials.TransportCredentials) {
	ctx, cancel := context.WithTimeout(t.ctx, departedTime)
	defer cancel()
	for pause := redialFirst; ctx.Err() == nil && t.exchangeHellos(ctx, d, channel) != nil; pause = min(2*pause, redialMost) {
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

func (t *Transport) exchangeHellos(ctx context.Context, d *Departed, channel credentials.TransportCredentials) error {
	conn, err := grpc.NewClient("passthrough:///"+d.Addr, append(slices.Clip(t.dial), grpc.WithTransportCredentials(channel))...)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	s, err := pbftv1.NewPeerServiceClient(conn).Connect(ctx, grpc.WaitForReady(false))
	if err != nil {
		return err
	}
	if err := sayHello(s, t.epoch.Load(), d.Index); err != nil {
		return err
	}
	_, err = readHello(s)
	return err
}

// hasDeparted reports whether a key is that of a departed replica, and of which.
func (t *Transport) hasDeparted(key crypto.PublicKey) (index int, ok bool) {
	for i := range t.o.Departed {
		if d := &t.o.Departed[i]; key.Equal(d.Key) {
			return d.Index, true
		}
	}
	return 0, false
}

// refuseDeparted tells a departed caller about the present epoch, and refuses it. It returns nil for others.
func (t *Transport) refuseDeparted(s stream, e *epoch, h *pbftv1.Hello) error {
	if len(t.o.Departed) == 0 {
		return nil
	}
	key, err := callerKey(s.Context())
	if err != nil {
		return nil //nolint:nilerr // checkChannel says it
	}
	i, ok := t.hasDeparted(key)
	if !ok || h.GetIndex() != uint32(i) {
		return nil
	}
	_ = sayHello(s, e, i)
	return status.Errorf(codes.Unavailable, "replica %d was removed or has another key since epoch %d", i, number(e.start))
}

// Leave ends all links of a replica that an epoch has removed. It goes on to show the proof in its hellos: it may
// be the only one that has it, and the others may be no quorum of the old epoch without it.
func (t *Transport) Leave(start *message.EpochStart) error {
	t.leaving.Store(true)
	return t.SetEpoch(start)
}

// HandedOver reports whether f+1 members have reached the epoch of Leave. A correct one tells the others.
func (t *Transport) HandedOver() bool {
	e, there := t.epoch.Load(), 0
	for _, p := range t.peers {
		if p != nil && e.votes(p.index) && p.epoch.Load() >= number(e.start) {
			there++
		}
	}
	return there >= e.weak
}
