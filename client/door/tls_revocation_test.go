package door

import (
	"context"
	"crypto/tls"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testpki"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func wantServed(t *testing.T, server *TLS, f *testpki.Files, callers ...tls.Certificate) {
	t.Helper()
	for _, c := range callers {
		if _, err := handshake(server, f.Caller(c)); err != nil {
			t.Errorf("a valid caller is locked out: certificate %d of %s: %v", c.Leaf.SerialNumber, c.Leaf.Issuer, err)
		}
	}
}

func wantRefused(t *testing.T, server *TLS, f *testpki.Files, callers ...tls.Certificate) {
	t.Helper()
	for _, c := range callers {
		if _, err := handshake(server, f.Caller(c)); err == nil {
			t.Errorf("a caller gets in with certificate %d of %s, in a chain of %d",
				c.Leaf.SerialNumber, c.Leaf.Issuer, len(c.Certificate))
		}
	}
}

func TestARevokedAuthorityVouchesForNobody(t *testing.T) {
	f := testpki.NewFiles(t)
	stolen := f.Root.Intermediate("stolen", 2)
	below := stolen.Intermediate("below", 3)
	lowest := below.Intermediate("lowest", 4)
	sibling := f.Root.Intermediate("sibling", 5)

	for name, bundle := range map[string][]*testpki.Authority{
		"the root alone":    {f.Root},
		"the usual bundle":  {stolen, f.Root},
		"all, lowest first": {lowest, below, stolen, f.Root},
		"all, root first":   {f.Root, stolen, below, lowest},
		"all but the root":  {sibling, below, lowest, stolen},
	} {
		t.Run(name, func(t *testing.T) {
			f.Trust(bundle...)
			f.Revoke(f.Root.List())
			server := load(t, f)
			wantServed(t, server, f, lowest.Issue(9, time.Hour, lowest, below, stolen))

			f.Revoke(f.Root.List(2))
			server.refresh(true)
			wantServed(t, server, f, sibling.Issue(9, time.Hour, sibling))
			wantRefused(t, server, f, stolen.Issue(9, time.Hour), stolen.Issue(9, time.Hour, stolen),
				below.Issue(9, time.Hour), lowest.Issue(9, time.Hour), lowest.Issue(9, time.Hour, lowest, below, stolen))
		})
	}
}

func TestNobodyGetsInOnceTheOnlyAuthorityIsRevoked(t *testing.T) {
	f := testpki.NewFiles(t)
	only := f.Root.Intermediate("only", 2)
	f.Trust(only)
	f.Revoke(f.Root.List(2))
	wantRefused(t, load(t, f), f, only.Issue(9, time.Hour), f.Root.Issue(9, time.Hour))
}

func TestAnAuthorityWithAnotherValidCertificateStillVouches(t *testing.T) {
	f := testpki.NewFiles(t)
	superseded := f.Root.Intermediate("issuing", 2)
	below := superseded.Intermediate("below", 7)
	otherRoot := testpki.NewAuthority(t, "other")

	f.Trust(f.Root, superseded, f.Root.Certify(superseded, 3), below, otherRoot, f.Root.Certify(otherRoot, 4))
	f.Revoke(f.Root.List(2, 4))
	wantServed(t, load(t, f), f, superseded.Issue(9, time.Hour), below.Issue(9, time.Hour), otherRoot.Issue(9, time.Hour))
}

func TestARevocationEndsTheSessionsThatACallerCouldResume(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		for _, revoked := range []string{"the caller", "its authority"} {
			f := testpki.NewFiles(t)
			issuing := f.Root.Intermediate("issuing", 2)
			f.Trust(issuing, f.Root)
			server := load(t, f)

			caller := f.Caller(issuing.Issue(9, time.Hour))
			caller.MaxVersion = version
			caller.ClientSessionCache = tls.NewLRUClientSessionCache(1)
			for _, resumes := range []bool{false, true} {
				if state, err := handshake(server, caller); err != nil || state.DidResume != resumes {
					t.Fatalf("%s: resumed is %v (%v), want %v", tls.VersionName(version), state.DidResume, err, resumes)
				}
			}

			f.Revoke(map[string][]byte{"the caller": issuing.List(9), "its authority": f.Root.List(2)}[revoked])
			server.refresh(true)
			if _, err := handshake(server, caller); err == nil {
				t.Errorf("%s: a session outlasts the revocation of %s", tls.VersionName(version), revoked)
			}
		}
	}
}

func TestAnOpenConnectionLapsesWithItsAuthority(t *testing.T) {
	f := testpki.NewFiles(t)
	issuing := f.Root.Intermediate("issuing", 2)
	f.Trust(issuing, f.Root)
	server := load(t, f)

	conn, _, err := connect(server, f.Caller(issuing.Issue(9, time.Hour)))
	must(0, err)(t)
	open := conn.NetConn().(*pass)
	for _, serial := range []int64{3, 2} {
		f.Revoke(f.Root.List(serial))
		server.refresh(true)
		open.review()
		if isServed := open.begin() == nil; isServed != (serial == 3) {
			t.Errorf("after the revocation of certificate %d, the open connection is served: %v", serial, isServed)
		}
	}
}

// Two authorities often count from the same number, so an intermediate may share its own with a caller.
func TestRevokingOneCallerLocksOutNoOther(t *testing.T) {
	f := testpki.NewFiles(t)
	issuing := f.Root.Intermediate("issuing", 2)
	f.Revoke(issuing.List(1, 2))

	for _, bundle := range [][]*testpki.Authority{{f.Root}, {issuing, f.Root}} {
		f.Trust(bundle...)
		server := load(t, f)
		wantRefused(t, server, f, issuing.Issue(2, time.Hour, issuing))
		wantServed(t, server, f, issuing.Issue(3, time.Hour, issuing), issuing.Issue(3, time.Hour, issuing, f.Root))
	}
}

func TestAnIntermediatesListAppliesToTheAuthoritiesBelowIt(t *testing.T) {
	f := testpki.NewFiles(t)
	issuing := f.Root.Intermediate("issuing", 2)
	below := issuing.Intermediate("below", 3)
	f.Revoke(issuing.List(3))
	wantRefused(t, load(t, f), f, below.Issue(9, time.Hour, below, issuing))
}

func TestARevokedAuthoritysListLocksOutNobodyElse(t *testing.T) {
	f := testpki.NewFiles(t)
	stolen := f.Root.Intermediate("stolen", 2)
	f.Trust(stolen, f.Root)
	f.Revoke(f.Root.List(2), stolen.List(9))
	wantServed(t, load(t, f), f, f.Root.Issue(9, time.Hour))
}

func TestAListOfVersion1AppliesToItsIssuerAlone(t *testing.T) {
	f := testpki.NewFiles(t)
	other := testpki.NewAuthority(t, "other")
	f.Trust(f.Root, other)
	f.Revoke(f.Root.FirstVersionList(2))

	server := load(t, f)
	wantRefused(t, server, f, f.Root.Issue(2, time.Hour))
	wantServed(t, server, f, f.Root.Issue(3, time.Hour), other.Issue(2, time.Hour))
}

func TestAnAuthorityNeedsNoList(t *testing.T) {
	f := testpki.NewFiles(t)
	unlisted := testpki.NewAuthority(t, "unlisted")
	f.Trust(f.Root, unlisted)
	wantServed(t, load(t, f), f, unlisted.Issue(9, time.Hour))
}

func TestAListThatBecomesOverdueStillAppliesAndRaisesTheAlert(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		f := testpki.NewFiles(t)
		f.Revoke(f.Root.List(), f.Root.ListUntil(time.Now().Add(time.Minute), 2))
		var log strings.Builder
		c := Certificates{CertFile: f.Cert, KeyFile: f.Key, CAFile: f.CA, CRLFile: f.CRL}
		server := must(c.Load(slog.New(slog.NewTextHandler(&log, nil))))(t)

		wantAfter := func(d time.Duration, alert bool, warnings int) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			server.follow(ctx)

			if got := isUnusable(t, server, "client-crl-file"); got != alert {
				t.Errorf("the alert is raised: %v, want %v", got, alert)
			}
			if got := strings.Count(log.String(), "level=WARN"); got != warnings {
				t.Errorf("want %d warnings in the log:\n%s", warnings, &log)
			}
			wantServed(t, server, f, f.Root.Issue(3, time.Hour))
			wantRefused(t, server, f, f.Root.Issue(2, time.Hour))
		}

		wantAfter(50*time.Second, false, 0)
		wantAfter(20*time.Second, true, 1)
		wantAfter(faultInterval, true, 2)

		server = must(c.Load(server.log))(t)
		wantAfter(10*time.Second, true, 3)

		f.Revoke(f.Root.List(2))
		wantAfter(faultInterval, false, 3)
	})
}
