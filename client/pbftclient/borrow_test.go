package pbftclient_test

import (
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testport"
)

func TestOpenSessionsStayUsableAtTheLimit(t *testing.T) {
	silent := testport.Listen(t) // No replica needs to hear of these sessions.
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
		t.Fatal("sessions have no limit")
	}
	if _, err := k.Session("first"); err != nil {
		t.Errorf("a session that is open: %v", err)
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
	releaseFirst() // This must not count as the second borrower's.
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
