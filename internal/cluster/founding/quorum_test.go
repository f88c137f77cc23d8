package founding

import (
	"bytes"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

func TestAFileWithSeveralAdministratorsFoundsOnlyIfItNamesTheirQuorum(t *testing.T) {
	named := assemble(t, founders(t, 4), settingsIn("admin_quorum=1"))
	omitted, err := config.Parse("", bytes.Replace(named.File, []byte("admin_quorum: 1\n"), nil, 1))
	noError(t, err)

	noError(t, CheckFile(named.Config))
	wantError(t, "no quorum", CheckFile(omitted), `add the line "admin_quorum: 3"`)
	if omitted.AdminQuorum != 1 || omitted.Digest() != named.Config.Digest() {
		t.Errorf("a file without admin_quorum has the quorum %d, or another digest", omitted.AdminQuorum)
	}
}

func TestAddedAdministratorsGetAQuorum(t *testing.T) {
	all := assemble(t, founders(t, 5), nil).Config
	for _, test := range []struct{ before, quorum, after, want int }{
		{1, 1, 4, 3}, {1, 1, 3, 2}, {4, 1, 5, 4}, {4, 1, 4, 1}, {4, 1, 2, 1}, {3, 2, 5, 2}, {1, 1, 2, 0},
	} {
		from := *all
		from.Admins = all.Admins[:test.before]
		from.AdminQuorum = test.quorum
		to := from
		to.Admins = all.Admins[5-test.after:]

		if err := ChooseQuorum(&from, &to); test.want == 0 {
			wantError(t, "two administrators", err, "with admin_quorum=2, every change")
		} else if err != nil || to.AdminQuorum != test.want {
			t.Errorf("%+v: the quorum is %d, %v", test, to.AdminQuorum, err)
		}
	}
}
