package users

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestANewHashOfTheSamePasswordEndsNothing(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := open(t, newFile(t, lineFor(t, "root", "green")), 1)
		token := tokenFor(t, r, "root", "green")
		u, _ := r.Check(token)

		for i := range 3 * maxFormer {
			time.Sleep(time.Second)
			r.rewrite(t, lineFor(t, "root", "green"))
			if !works(r, token) || u.WhileListed().Err() != nil {
				t.Fatalf("rewrite %d has ended the token or the streams", i)
			}
		}
		if _, former := r.roster.Load().byName["root"].known(); len(former) > maxFormer {
			t.Errorf("the user has %d former hashes", len(former))
		}

		r.rewrite(t, lineFor(t, "root", "blue"))
		if holder, _ := r.Check(token); holder != nil || r.InDoubt(token) != nil || u.WhileListed().Err() == nil {
			t.Error("a new password has left the token or the streams")
		}
	})
}

func TestProxiesAcceptEachOthersTokensWhileTheirFilesDiffer(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		before, after := lineFor(t, "root", "green"), lineFor(t, "root", "green")
		early, late := open(t, newFile(t, before), 1), open(t, newFile(t, before), 1)
		agree := func(when string, proxies ...*Registry) {
			for i, issuer := range proxies {
				token := tokenFor(t, issuer, "root", "green")
				for j, r := range proxies {
					if !works(r, token) {
						t.Errorf("%s, proxy %d refuses the token of proxy %d", when, j, i)
					}
				}
			}
		}

		agree("at first", early, late)
		early.rewrite(t, after)
		time.Sleep(overlap - time.Second)
		agree("with different files", early, late)

		restarted := open(t, early.path, 1)
		again := login("root", "green")
		again.Token = tokenFor(t, early, "root", "green")
		if token, _ := early.LogIn(t.Context(), again); !works(restarted, token) {
			t.Error("a caller that logs in again gets no token for a restarted proxy")
		}

		late.rewrite(t, after)
		time.Sleep(overlap - time.Second)
		agree("with the same file", early, late)
		old := tokenFor(t, late, "root", "green")

		time.Sleep(time.Second)
		agree("in the end", early, late, restarted)

		// An old token that stayed in use for ever would fail unexpectedly at the next restart.
		for range 2 * overlap / ttl {
			works(late, old)
			time.Sleep(ttl / 2)
		}
		if u, current := late.Check(old); u == nil || current {
			t.Errorf("the token for the old hash has the user %v, and is current: %v", u, current)
		}
	})
}

func TestAProxyThatHasNotSeenThePasswordDecidesAtTheNextLogin(t *testing.T) {
	for password, same := range map[string]bool{"green": true, "blue": false} {
		testport.Bubble(t, func(t *testing.T) {
			path := newFile(t, lineFor(t, "root", "green"))
			token := tokenFor(t, open(t, path, 1), "root", "green")
			r, unvisited := open(t, path, 1), open(t, path, 1)
			u, _ := r.Check(token)

			r.rewrite(t, lineFor(t, "root", password))
			unvisited.reload(t.Context())
			if works(r, token) || u.WhileListed().Err() == nil || r.InDoubt(token) == nil {
				t.Error("the streams must end, and the token must be in doubt")
			}

			tokenFor(t, r, "root", password)
			if works(r, token) != same || r.InDoubt(token) != nil {
				t.Errorf("after a login with %s, the token works: %v", password, works(r, token))
			}

			time.Sleep(2 * overlap)
			if unvisited.InDoubt(token) != nil {
				t.Error("the doubt lasts for ever")
			}
		})
	}
}

func TestAFileThatIsWrittenSlowlyRemovesNobody(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		text := lineFor(t, "bob", "blue") + lineFor(t, "root", "green")
		r := open(t, newFile(t, text), 1)
		go r.Run(t.Context())
		token := tokenFor(t, r, "root", "green")
		u, _ := r.Check(token)

		r.write(t, "")
		loggedIn := make(chan error)
		go func() {
			_, err := r.LogIn(t.Context(), login("root", "green"))
			loggedIn <- err
		}()
		time.Sleep(emptySettleTime - reloadInterval)

		for end := 20; end < len(text); end += 20 {
			r.write(t, text[:end])
			time.Sleep(settleTime / 2)
			if !works(r, token) {
				t.Fatalf("the token has ended after %d bytes", end)
			}
		}

		r.write(t, text)
		check(t, <-loggedIn)
		time.Sleep(maxSettleTime)
		check(t, u.WhileListed().Err())
	})
}

func TestARemovalAppliesWhateverElseHappensToTheFile(t *testing.T) {
	stays := lineFor(t, "stays", "a")
	for name, c := range map[string]struct {
		text   func(step int) string
		within time.Duration
	}{
		"nothing":          {func(int) string { return stays }, settleTime},
		"an unusable line": {func(int) string { return "other:$apr1$x$y\n" + stays }, settleTime},
		"an unusable hash": {func(int) string { return stays + "root:$apr1$x$y\n" }, settleTime},
		"constant changes": {func(i int) string { return fmt.Sprintf("# %d\n%s", i, stays) }, settleTime},
		"constant growth":  {func(i int) string { return stays + strings.Repeat("#\n", i) }, maxSettleTime},
		"no users remain":  {func(int) string { return "" }, emptySettleTime},
	} {
		testport.Bubble(t, func(t *testing.T) {
			r := open(t, newFile(t, stays+lineFor(t, "root", "green")), 1)
			time.Sleep(time.Minute)
			token := tokenFor(t, r, "root", "green")
			u, _ := r.Check(token)
			go r.Run(t.Context())
			time.Sleep(time.Millisecond) // The writes must not coincide with the reads.

			const step = 50 * time.Millisecond
			for i := range int((c.within + 2*reloadInterval) / step) {
				r.write(t, c.text(i))
				time.Sleep(step)
			}
			if holder, _ := r.Check(token); holder != nil || u.WhileListed().Err() == nil {
				t.Errorf("%s: the user still has access", name)
			}
			if _, err := r.LogIn(t.Context(), login("root", "green")); !errors.Is(err, ErrWrongPassword) {
				t.Errorf("%s: a login gave %v", name, err)
			}
		})
	}
}

func TestAFaultyFileShowsInTheMetricsAndTheLog(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		line := lineFor(t, "root", "green")
		r := open(t, newFile(t, "bob:hunter2\n"+line+"hunter2\n"), 1)
		log := r.recordWarnings()
		go r.Run(t.Context())
		expect := func(want Health, warning string, warnings int) {
			t.Helper()
			time.Sleep(2 * settleTime)
			tokenFor(t, r, "root", "green")

			got := log.String()
			if r.Health() != want || !strings.Contains(got, warning) || strings.Count(got, "\n") != warnings {
				t.Errorf("got %+v and the log %q, want %+v and %q", r.Health(), got, want, warning)
			}
		}

		expect(Health{UnusableLines: 2}, `lines=2 first="line 1: `, 1)

		r.rewrite(t, line)
		r.rewrite(t, line[:20]) // A rewrite in place deserves no warning.
		r.rewrite(t, line)
		expect(Health{}, "", 1)

		check(t, os.Remove(r.path))
		expect(Health{Unreadable: true}, "cannot read", 2)
		if strings.Contains(log.String(), "hunter2") {
			t.Errorf("the log has a password: %s", log)
		}
	})
}
