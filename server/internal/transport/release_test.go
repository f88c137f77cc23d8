package transport

import (
	"net"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const tooOldAdvice = "upgrade all replicas to 0.11 first, or stop them all and start the new ones"

// blamesNobody fails the test if the transport holds anything against a peer, or stops because of one.
func blamesNobody(t *testing.T) func(*Options, *node) {
	return func(o *Options, _ *node) {
		o.Forged = func(peer int) { t.Errorf("replica %d is taken for a forger", peer) }
		o.Banned = func(peer message.ReplicaID) { t.Errorf("replica %d is banned", peer) }
		o.ConfigMismatch = func(Mismatch) { t.Error("the replica believes that its settings are wrong") }
	}
}

func oldHello(h *pbftv1.Hello) *pbftv1.Hello {
	h.Dates = false
	return h
}

// serveOld runs a transport that differs from today's only in its hello.
func serveOld(t *testing.T, i int, ln net.Listener, addrs []string) *node {
	return serve(t, i, ln, addrs, func(_ *Options, n *node) {
		n.beforeStart = func() {
			for to := range n.epoch.Load().hellos {
				n.epoch.Load().hellos[to] = frameWith(oldHello(newHello(&n.o, to)))
			}
		}
	})
}

func TestAPeerThatIsTooOldGetsALinkOnceItIsUpgraded(t *testing.T) {
	for name, old := range map[string]int{"the old replica dials": 1, "the old replica is dialled": 0} {
		t.Run(name, func(t *testing.T) {
			lns, addrs := addrsOf(t, 2)
			addrs = append(addrs, "", "")
			peer := serveOld(t, old, lns[old], addrs)
			own := serve(t, 1-old, lns[1-old], addrs, blamesNobody(t))

			own.log.await(t, "the advice", tooOldAdvice)
			for line := range strings.Lines(own.log.String()) {
				if strings.Contains(line, tooOldAdvice) && !strings.Contains(line, "level=WARN") {
					t.Errorf("the advice is not a warning: %s", line)
				}
			}
			if s := own.Peers()[0]; s.Connected || s.Rejected > 0 || !strings.Contains(s.LastError, tooOldAdvice) {
				t.Errorf("the link's state is %+v, want no link, no rejections and the advice", s)
			}
			if len(own.ups) > 0 {
				t.Error("the old peer has had a link")
			}

			peer.close(t)
			serve(t, old, testport.ListenOn(t, addrs[old]), addrs)
			testport.Until(t, "the upgraded peer has a link", func() bool { return own.Linked(old) })
		})
	}
}

func TestACallerThatIsTooOldIsToldWhy(t *testing.T) {
	own := cluster(t, 1, blamesNobody(t))[0]
	s := dialStranger(t, own.addr)

	const attempts = 2 * maxInvalid
	for range attempts {
		_, err := readHello(s.open(false, frameWith(oldHello(helloOf(t, 1)))))
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "replica 1 is too old") {
			t.Fatalf("got %v, want the reason in place of a hello", err)
		}
	}
	if lines := strings.Count(own.log.String(), tooOldAdvice); lines == 0 || lines > attempts/4 {
		t.Errorf("%d attempts were logged %d times, want only a few lines", attempts, lines)
	}

	s.connect(false, helloOf(t, 1)) // The attempts have earned the peer no ban.
}

// Old releases lack some of today's settings, which must not make this replica doubt its own.
func TestTheSettingsOfPeersThatAreTooOldCountForNothing(t *testing.T) {
	own := cluster(t, 1, blamesNobody(t))[0]
	for i := 1; i < 4; i++ {
		h := oldHello(newHello(&Options{Config: testConfig(t, "ckpt_interval: 64\n"), Index: i}, 0))
		if err := end(dialStranger(t, own.addr).open(false, frameWith(h))); !strings.Contains(err.Error(), tooOldAdvice) {
			t.Errorf("replica %d got %v, want the advice to upgrade", i, err)
		}
	}
}

func TestAHelloHasAllThatThePreviousReleaseLooksFor(t *testing.T) {
	if h := helloOf(t, 1); !h.GetVouches() || !h.GetRefills() || !h.GetSigns() || !h.GetMirrors() || !h.GetDates() {
		t.Errorf("the hello lacks a feature: %v", h)
	}
}

func TestAPaceOfThePreviousReleaseIsUnderstood(t *testing.T) {
	want := &message.Pace{View: 2, Slow: true}
	sent := toWire(want)
	sent.GetPace().Proposed = 131

	if got := decodeAll(t, frameOfGenerated(t, sent)); len(got) != 1 || !reflect.DeepEqual(got[0], want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAPeerThatCannotSearchIsNotAskedTo(t *testing.T) {
	search := &message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_WRITES)}
	read := &message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_READ)}

	for _, searches := range []bool{false, true} {
		lns, addrs := addrsOf(t, 2)
		addrs = append(addrs, "", "")
		peer := serve(t, 1, lns[1], addrs, func(_ *Options, n *node) {
			n.beforeStart = func() {
				hello := newHello(&n.o, 0)
				hello.Searches = hello.GetSearches() && searches
				n.epoch.Load().hellos[0] = frameWith(hello)
			}
		})
		own := serve(t, 0, lns[0], addrs)
		testport.Until(t, "the peer has a link", func() bool { return own.Linked(1) })

		own.Send(1, search, read)
		got := peer.next(t, new([]message.Message), 0).(*message.FetchSignature)
		if (got.Subject == search.Subject) != searches {
			t.Errorf("a peer whose hello says %t has first got a question with the subject %d", searches, got.Subject)
		}
	}
}
