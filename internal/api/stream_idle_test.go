package api

import (
	"errors"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAnOutageDoesNotCutOffASlowReaderOfTheHistory(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		lasting := &outage{since: time.Now()}
		f := new(follower)
		f.send = func(int, func() error) error {
			time.Sleep(2 * outagePatience)
			return f.checkOutage(lasting)
		}

		for range 2 {
			if err := errors.Join(f.pass(0, nil), f.checkOutage(lasting)); err != nil {
				t.Error(err)
			}
		}
	})
}
