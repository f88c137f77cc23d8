package users

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const ttl = time.Minute

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func lineFor(t testing.TB, name, password string) string {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	check(t, err)
	return fmt.Sprintf("%s:%s\n", name, hash)
}

func newFile(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "users")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// open returns the registry of a proxy whose key is made from seed.
func open(t testing.TB, path string, seed byte) *Registry {
	r, err := Load(path, ttl)
	check(t, err)
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
	check(t, r.Bind(t.Context(), crypto.ClusterID{}, key, slog.New(slog.DiscardHandler)))
	return r
}

func address(host byte, port int) net.Addr {
	return &net.TCPAddr{IP: net.IP{127, 0, 0, host}, Port: port}
}

func login(name, password string) Login {
	return Login{Name: name, Password: password, From: address(1, 1)}
}

func tokenFor(t testing.TB, r *Registry, name, password string) string {
	t.Helper()
	token, err := r.LogIn(t.Context(), login(name, password))
	check(t, err)
	return token
}

func works(r *Registry, token string) bool {
	_, current := r.Check(token)
	return current
}

func (r *Registry) write(t *testing.T, text string) {
	check(t, os.WriteFile(r.path, []byte(text), 0o600))
}

// rewrite replaces the file, and lets the registry see it.
func (r *Registry) rewrite(t *testing.T, text string) {
	r.write(t, text)
	r.reload(t.Context())
}

// A logBuffer can be read while the registry is running.
type logBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}

func (r *Registry) recordWarnings() *logBuffer {
	log := new(logBuffer)
	r.log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return log
}

func TestOnlyAUsersOwnPasswordGetsAToken(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := open(t, newFile(t, lineFor(t, "root", "green")+lineFor(t, "bob", "blue")), 1)
		for range 2 { // The second time, the right password is remembered.
			for _, l := range []Login{
				login("root", ""), login("root", "blue"), login("Root", "green"), login("Bob", "blue"), login("", ""),
			} {
				if _, err := r.LogIn(t.Context(), l); !errors.Is(err, ErrWrongPassword) {
					t.Errorf("%v: got %v", l, err)
				}
			}
			tokenFor(t, r, "root", "green")
		}

		renewal := login("root", "blue")
		renewal.Token = tokenFor(t, r, "root", "green")
		if _, err := r.LogIn(t.Context(), renewal); !errors.Is(err, ErrWrongPassword) {
			t.Errorf("a token stood in for the password: %v", err)
		}
	})
}

func TestATokenWorksOnlyUnchangedAndWithTheSameKey(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		path := newFile(t, lineFor(t, "root", "green"))
		token := tokenFor(t, open(t, path, 1), "root", "green")
		sibling := open(t, path, 1)
		if !works(sibling, token) || works(open(t, path, 2), token) {
			t.Error("the token must work at a proxy with the same key, and at no other")
		}

		for i := range token {
			changed := []byte(token)
			changed[i] ^= 1
			if works(sibling, string(changed)) || works(sibling, token[:i]) {
				t.Errorf("the token works although it was changed or cut at byte %d", i)
			}
		}
	})
}

func TestATokenExpiresOnlyOnceItIsNoLongerUsed(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := open(t, newFile(t, lineFor(t, "root", "green")), 1)
		go r.Run(t.Context())
		token := tokenFor(t, r, "root", "green")
		for range 3 {
			time.Sleep(ttl - time.Second)
			if !works(r, token) {
				t.Fatal("a token that is in use has expired")
			}
		}

		time.Sleep(ttl)
		synctest.Wait()
		if u, current := r.Check(token); u == nil || current || len(r.extended) > 0 {
			t.Errorf("the unused token has the user %v, is current: %v, and leaves %v", u, current, r.extended)
		}
	})
}

func TestAChangeOfTheFileAffectsOnlyTheUsersThatItChanges(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		stays := lineFor(t, "stays", "a")
		r := open(t, newFile(t, stays+lineFor(t, "changes", "a")+lineFor(t, "leaves", "a")), 1)
		tokens, before := map[string]string{}, r.roster.Load().byName
		for name := range before {
			tokens[name] = tokenFor(t, r, name, "a")
		}

		check(t, os.WriteFile(r.path, []byte(lineFor(t, "joins", "b")+lineFor(t, "changes", "b")+stays), 0o600))
		tokenFor(t, r, "joins", "b")
		for name, u := range before { // The login of the user that leaves waits until that is certain.
			_, err := r.LogIn(t.Context(), login(name, "a"))
			got := [3]bool{err == nil, works(r, tokens[name]), u.WhileListed().Err() == nil}
			if want := name == "stays"; got != [3]bool{want, want, want} {
				t.Errorf("%s: the old password, token and streams work: %v", name, got)
			}
		}
	})
}

func TestHangingUpDoesNotSpeedUpGuessing(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := open(t, newFile(t, lineFor(t, "root", "green")), 1)
		ctx, hangUp := context.WithCancel(t.Context())
		began := time.Now()
		go func() { _, _ = r.LogIn(ctx, Login{Name: "root", From: address(2, 1)}) }()
		synctest.Wait()
		hangUp()

		tokenFor(t, r, "root", "green")
		if waited := time.Since(began); waited != failurePause {
			t.Errorf("the next login waited for %v, want %v", waited, failurePause)
		}
	})
}

func TestAFloodOfGuessesHardlyDelaysOtherLogins(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := open(t, newFile(t, lineFor(t, "root", "green")+lineFor(t, "bob", "blue")), 1)
		expired := tokenFor(t, r, "root", "green")
		time.Sleep(2 * ttl)

		// Another user's token must not get the guesses into the holders' queue.
		guess := login("root", "wrong")
		guess.Token = tokenFor(t, r, "bob", "blue")
		ctx, stop := context.WithCancel(t.Context())
		var flood sync.WaitGroup
		for i := range maxWaiting / 8 {
			next := guess
			next.Password = fmt.Sprint(i)
			flood.Go(func() { _, _ = r.LogIn(ctx, next) })
		}
		synctest.Wait()
		if _, err := r.LogIn(ctx, login("root", "green")); !errors.Is(err, ErrBusy) {
			t.Errorf("a login beyond the connection's limit gave %v", err)
		}

		for l, most := range map[Login]time.Duration{
			{Name: "root", Password: "green", From: address(1, 1), Token: expired}: 0,
			{Name: "root", Password: "green", From: address(1, 2)}:                 failurePause,
			{Name: "root", Password: "green", From: address(2, 1)}:                 failurePause,
			{Name: "bob", Password: "blue", From: address(1, 1)}:                   failurePause,
		} {
			synctest.Wait()
			began := time.Now()
			if _, err := r.LogIn(ctx, l); err != nil || time.Since(began) > most {
				t.Errorf("%v: got %v after %v, want a token within %v", l, err, time.Since(began), most)
			}
		}

		stop()
		flood.Wait()
		if len(r.strangers.gates) > 0 {
			t.Errorf("the empty queue keeps %d gates", len(r.strangers.gates))
		}
	})
}

func FuzzCheck(f *testing.F) {
	r := open(f, newFile(f, withHashes("root:HASH")), 1)
	f.Add("cm9vdA.9999999999." + strings.Repeat("A", 43))
	f.Fuzz(func(t *testing.T, token string) {
		if u, current := r.Check(token); u != nil || current {
			t.Errorf("%q was accepted", token)
		}
	})
}
