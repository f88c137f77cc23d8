//go:build !quick

package integration_test

import (
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOpenSessionsStayUsableAtTheLimit(t *testing.T) {
	silent := testport.Listen(t) // The test needs no working replica.
	defer silent.Close()
	k, err := pbftclient.New(pbftclient.Options{Replicas: []string{silent.Addr().String()}, ClientID: "first"})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	for i := 0; err == nil && i < 1<<17; i++ {
		_, err = k.Session(strconv.Itoa(i))
	}
	if err == nil {
		t.Fatal("the number of sessions is not limited")
	}
	if _, err := k.Session("first"); err != nil {
		t.Errorf("getting an open session at the limit failed: %v", err)
	}
}

func TestBorrowersShareASessionUntilTheLastReleasesIt(t *testing.T) {
	k, err := pbftclient.New(pbftclient.Options{Replicas: startFakes(t, 4).addrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	borrow := func() (*pbftclient.Session, func()) {
		s, release, err := k.Borrow("alice")
		if err != nil {
			t.Fatal(err)
		}
		return s, release
	}
	first, releaseFirst := borrow()
	_, releaseSecond := borrow()
	releaseFirst()
	releaseFirst() // The repeated call must not release the second borrower's reference.
	third, releaseThird := borrow()
	if third != first {
		t.Error("the session ended while it was borrowed")
	}
	releaseSecond()
	releaseThird()
	if later, _ := borrow(); later == first {
		t.Error("the session outlived its borrowers")
	}
}
