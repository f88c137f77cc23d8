package users

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// cheapHash returns a line whose hash only fakeBcrypt understands.
func cheapHash(name, password string, cost int) string {
	return fmt.Sprintf("%s:$2y$%02d$%s%s\n", name, cost, password, strings.Repeat(".", 53-len(password)))
}

// fakeBcrypt takes as much simulated time as bcrypt would: 64 ms at cost 10.
func fakeBcrypt(hash, password string) bool {
	time.Sleep(time.Millisecond << costOf(hash) / 16)
	return password != "" && strings.TrimRight(hash[7:], ".") == password
}

func openCheaply(t *testing.T, text string) *Registry {
	r := open(t, newFile(t, text), 1)
	r.matches = fakeBcrypt
	return r
}

// timeRefusal returns how long a login takes to be refused.
func timeRefusal(t *testing.T, r *Registry, l Login) time.Duration {
	t.Helper()
	began := time.Now()
	if _, err := r.LogIn(t.Context(), l); !errors.Is(err, ErrWrongPassword) {
		t.Errorf("%v: got %v", l, err)
	}
	return time.Since(began)
}

func TestClientsWithOldPasswordsDelayNobody(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := openCheaply(t, cheapHash("a", "new", 10)+cheapHash("b", "new", 10))
		tokenFor(t, r, "a", "new")

		ctx, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for i := range 40 {
			l := Login{Name: []string{"a", "b", "gone"}[i%3], Password: fmt.Sprint("old", i%4), From: address(1, i)}
			clients.Go(func() {
				for ctx.Err() == nil {
					_, _ = r.LogIn(ctx, l)
				}
			})
		}

		time.Sleep(12 * 2 * failurePause) // Each of the 12 mistakes counts as a guess once.
		r.rewrite(t, cheapHash("a", "new", 10)+cheapHash("b", "new", 10)+cheapHash("c", "new", 10))
		for range 20 {
			time.Sleep(17 * time.Millisecond)
			began := time.Now()
			tokenFor(t, r, "a", "new")
			if waited := time.Since(began); waited != 0 {
				t.Errorf("a login waited for %v", waited)
			}
		}

		stop()
		clients.Wait()
	})
}

func TestAPasswordThatHasJustBeenWithdrawnIsNoGuess(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := openCheaply(t, cheapHash("changes", "old", 10)+cheapHash("leaves", "old", 10))
		tokenFor(t, r, "changes", "old")
		tokenFor(t, r, "leaves", "old")
		r.rewrite(t, cheapHash("changes", "new", 10))
		time.Sleep(settleTime)
		r.reload(t.Context())

		r.matches = func(string, string) bool {
			t.Error("the old password was checked in the queue")
			return false
		}
		timeRefusal(t, r, login("changes", "old"))
		timeRefusal(t, r, login("leaves", "old"))
	})
}

func TestNewGuessesAreLimitedToTenASecond(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := openCheaply(t, cheapHash("root", "green", 4))
		began := time.Now()
		var guessers sync.WaitGroup
		for i := range 100 {
			l := Login{Name: "root", Password: fmt.Sprint(i / 2), From: address(byte(i), i)}
			guessers.Go(func() { timeRefusal(t, r, l) })
		}
		guessers.Wait()

		if took := time.Since(began); took < 5*time.Second || took > 6*time.Second {
			t.Errorf("50 guesses, each made twice, took %v", took)
		}
	})
}

func TestARefusedPasswordWorksAsSoonAsItIsRight(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := openCheaply(t, cheapHash("root", "green", 4)+"fixed:blue\n")
		names := []string{"root", "added", "fixed"}
		var text string
		for _, name := range names {
			timeRefusal(t, r, login(name, "blue"))
			text += cheapHash(name, "blue", 4)
		}

		r.write(t, text)
		for _, name := range names {
			tokenFor(t, r, name, "blue")
		}
	})
}

func TestGuessesCannotPushOutARefusalThatIsRepeated(t *testing.T) {
	f := newRefusals()
	f.add("root", "", "old")
	f.add("root", "", "once")
	for i := range 3 * refusalsPerGeneration {
		f.add("root", "", fmt.Sprint(i))
		if i%refusalsPerGeneration == refusalsPerGeneration-1 && !f.recall("root", "", "old") {
			t.Fatalf("the refusal is forgotten after %d guesses", i+1)
		}
	}

	if size := len(f.newer) + len(f.older); size > 2*refusalsPerGeneration || f.recall("root", "", "once") {
		t.Errorf("%d refusals are remembered, or the oldest is among them", size)
	}
	if f.recall("roo", "", "told") {
		t.Error("a name and a password run together")
	}
}

func TestTheTimeOfARefusalDoesNotShowWhoExists(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := openCheaply(t, cheapHash("cheap", "a", 5)+cheapHash("dear", "a", 12)+cheapHash("used", "a", 10)+"md5:$apr1$")
		tokenFor(t, r, "used", "a")

		for _, want := range []time.Duration{2 * 256 * time.Millisecond, failurePause} { // The second is a repetition.
			for _, name := range []string{"cheap", "dear", "used", "md5", "unknown"} {
				if got := timeRefusal(t, r, login(name, "b")); got != want {
					t.Errorf("refusing %s took %v, want %v", name, got, want)
				}
			}
		}
	})
}

func TestTheDecoyIsAValidHash(t *testing.T) {
	if _, hash, err := parseLine("decoy:" + decoy(5)); err != nil || costOf(hash) != 5 {
		t.Errorf("got %q and %v", hash, err)
	}
}

func TestAFailedLoginIsLoggedWithItsUserButNoOtherName(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := openCheaply(t, cheapHash("root", "a", 4)+cheapHash("gone", "a", 4))
		r.rewrite(t, cheapHash("root", "a", 4)+"md5:$apr1$")
		time.Sleep(settleTime)
		r.reload(t.Context())
		log := r.recordWarnings()

		for minute := 1; minute <= 2; minute++ {
			for i := range 5 {
				for _, name := range []string{"root", "gone", "md5", fmt.Sprint("hunter2-", i)} {
					timeRefusal(t, r, login(name, "hunter2"))
				}
			}

			for _, want := range []string{
				`user=root reason="the password is wrong" from=127.0.0.1:1`, `user=gone reason="the user has been removed"`,
				`user=md5 reason="the user's line`, `failed" reason="the name is unknown" from=127.0.0.1:1`,
			} {
				if got := log.String(); strings.Count(got, want) != minute || strings.Contains(got, "hunter2") {
					t.Errorf("in minute %d, the log is %s, want %s", minute, got, want)
				}
			}
			time.Sleep(failureInterval)
		}

		if got := r.Health().FailedLogins; got != 40 {
			t.Errorf("%d of 40 failures were counted", got)
		}
	})
}

func TestFailuresOfManyUsersCannotFloodTheLog(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		f, logged := newFailureLog(), 0
		for i := range 2 * maxFormerNames {
			f.noteRemoved(fmt.Sprint(i))
			if f.due(fmt.Sprint(i)) {
				logged++
			}
		}

		if logged != failureBurst || len(f.removed) != maxFormerNames {
			t.Errorf("%d failures were logged, and %d names are remembered", logged, len(f.removed))
		}
	})
}
