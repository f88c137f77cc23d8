//go:build !quick

package main

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A step is an operation and the beginning of its expected result.
type step struct{ bank, op, want string }

var opening = []step{
	{"north", "open north/anna", "OK"},
	{"north", "open north/nils", "OK"},
	{"south", "open south/bert", "OK"},
	{"north", "deposit north/anna 1000", "OK"},
}

// play executes the steps in opening and then the given ones, one per second, and checks their results and their
// determinism.
func play(t *testing.T, version uint64, steps ...step) {
	t.Helper()
	steps = append(opening[:len(opening):len(opening)], steps...)
	var batches []statemachine.Batch
	for _, s := range steps {
		batches = append(batches, replicatest.Batch(s.bank, s.op))
	}
	batches[0].Version = version
	for i, got := range replicatest.CheckDeterminism(t, newLedger, batches...) {
		if s := steps[i]; !strings.HasPrefix(got, s.want) {
			t.Errorf("%s: %.80s: got %q, want %q", s.bank, s.op, got, s.want)
		}
	}
}

func TestATransferAppearsInBothStatements(t *testing.T) {
	play(t, 0,
		step{"north/payments", "transfer north/anna south/bert 300", "OK"},
		step{"north", "statement north/anna",
			"1 1970-01-01T00:00:04Z +1000 deposit\n2 1970-01-01T00:00:05Z -300 to south/bert"},
		step{"north", "statement north/anna 2", "2 "},
		step{"south", "statement south/bert", "1 1970-01-01T00:00:05Z +300 from north/anna"},
		step{"north", "transfer north/anna north/anna 700", "OK"},
		step{"north", "balance north/anna", "700,"},
	)
}

func TestABankManagesOnlyItsOwnAccounts(t *testing.T) {
	play(t, 0,
		step{"south", "open north/mallory", "ERROR the account's name must be south/"},
		step{"south", "deposit north/anna 1", `ERROR account "north/anna" does not belong to "south"`},
		step{"south", "transfer north/anna south/bert 1", "ERROR account"},
		step{"south", "hold north/anna south/bert 1 1m", "ERROR account"},
		step{"south", "balance north/anna", "ERROR account"},
		step{"south", "statement north/anna", "ERROR account"},
	)
}

func TestAFailedOperationChangesNothing(t *testing.T) {
	play(t, 1,
		step{"north", "open north/anna", "ERROR account north/anna already exists"},
		step{"north", "transfer north/anna south/nobody 1", "ERROR there is no account"},
		step{"north", "transfer north/anna south/bert -5", "ERROR the amount must be"},
		step{"north", "transfer north/anna south/bert 9223372036854775807", "ERROR the amount must be"},
		step{"north", "deposit north/anna 1000000000000000", "ERROR the balance of north/anna must not exceed"},
		step{"north", "hold north/anna south/bert 1 soon", "ERROR the duration must be"},
		step{"north", "", "ERROR the operations are"},
		step{"north", "open north/" + strings.Repeat("x", 300), "ERROR the operations are"},
		// Only the fee, which is booked last, exceeds the balance.
		step{"north", "transfer north/anna south/bert 1000", "ERROR account north/anna does not have enough money"},
		step{"north", "balance north/anna", "1000, of which 0 reserved"},
		step{"south", "balance south/bert", "0,"},
	)
}

func TestAHoldIsCapturedOnceOrExpires(t *testing.T) {
	play(t, 0,
		step{"north", "hold north/anna south/bert 600 1m", "north/anna/1"},
		step{"north", "transfer north/anna north/nils 500", "ERROR account north/anna does not have enough money"},
		step{"north", "hold north/anna north/nils 500 1m", "ERROR account north/anna does not have enough money"},
		step{"north", "capture north/anna/1", `ERROR "north" has no hold`},
		step{"south", "capture north/anna/1", "OK"},
		step{"south", "capture north/anna/1", `ERROR "south" has no hold`},
		step{"north", "hold north/anna south/bert 400 2s", "north/anna/2"},
		step{"north", "balance north/anna", "400, of which 400 reserved"},
		step{"north", "balance north/anna", "400, of which 0 reserved"},
		step{"south", "capture north/anna/2", `ERROR "south" has no hold`},
		step{"south", "balance south/bert", "600,"},
	)
}

func TestVersionOneChargesForPaymentsToOtherBanks(t *testing.T) {
	play(t, 1,
		step{"north", "transfer north/anna north/nils 100", "OK"},
		step{"north", "transfer north/anna south/bert 150", "OK"},
		step{"north", "hold north/anna south/bert 100 1m", "north/anna/1"},
		step{"north", "balance north/anna", "748, of which 101 reserved"},
		step{"south", "capture north/anna/1", "OK"},
		step{"north", "balance north/anna", "647, of which 0 reserved"},
	)
}
