package users

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOnlyARememberedLongSecretSkipsTheQueue(t *testing.T) {
	long := strings.Repeat("aB", secretDigits/2)
	for password, skips := range map[string]bool{
		long: true, long + long + long: true, long[1:]: false, long + "g" + long: false, "green": false,
	} {
		testport.Bubble(t, func(t *testing.T) {
			r := open(t, newFile(t, lineFor(t, "app", significant(password))), 1)
			hashes := 0
			r.matches = func(hash, password string) bool {
				hashes++
				return bcryptMatches(hash, password)
			}

			// waits reports whether a call is still waiting after a guess has held the queue for a second.
			waits := func(call func(context.Context) error) bool {
				leave, err := r.strangers.enter(t.Context(), route{})
				check(t, err)
				defer leave()

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				return errors.Is(call(ctx), context.DeadlineExceeded)
			}
			admit := func(password string) func(context.Context) error {
				return func(ctx context.Context) error {
					_, err := r.Admit(ctx, login("app", password))
					return err
				}
			}
			logIn := func(ctx context.Context) error {
				_, err := r.LogIn(ctx, login("app", password))
				return err
			}

			if !waits(admit(password)) {
				t.Errorf("%q has skipped the queue before it had matched", password)
			}
			for range 3 {
				check(t, admit(password)(t.Context()))
			}
			if waits(admit(password)) == skips || hashes != 1 {
				t.Errorf("%q: want skipping to be %v, and got %d hashes", password, skips, hashes)
			}
			if !waits(admit("0"+long)) || !waits(logIn) {
				t.Errorf("%q: a wrong secret, or a login for etcd's API, has skipped the queue", password)
			}
		})
	}
}
