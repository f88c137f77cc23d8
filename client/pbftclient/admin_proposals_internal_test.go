package pbftclient

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestOneReplicaNeitherInventsNorHidesNorAltersAProposal(t *testing.T) {
	proposal := func(serial uint64, op string, approvals int) *pbftv1.AdminProposal {
		return &pbftv1.AdminProposal{Serial: serial, Operation: []byte(op), Approvals: make([]string, approvals)}
	}
	type list = []*pbftv1.AdminProposal
	genuine, later, forged := proposal(1, "real", 1), proposal(1, "real", 2), proposal(1, "forged", 1)
	for _, test := range []struct {
		name    string
		answers []list
		want    string
	}{
		{"invented", []list{{proposal(2, "forged", 1), proposal(2, "forged", 1)}, {}, {}}, "complete"},
		{"hidden", []list{{}, {genuine}, {genuine}}, "real/1 complete"},
		{"hidden from two answers", []list{{}, {genuine}}, "incomplete"},
		{"altered", []list{{forged}, {genuine}, {genuine}}, "real/1 complete"},
		{"altered while it is approved", []list{{forged}, {genuine}, {later}}, "incomplete"},
		{"outdated", []list{{genuine}, {genuine}, {later}, {later}}, "real/2 complete"},
		{"among others that come and go",
			[]list{{genuine, proposal(2, "a", 1)}, {genuine, proposal(3, "b", 1)}, {genuine}},
			"real/1 complete"},
		{"one answer", []list{{}}, "incomplete"},
	} {
		l := newListing()
		for i, answer := range test.answers {
			l.add(i, answer)
		}
		all, complete := l.confirmed(quorum.Everybody(4))
		got := ""
		for _, x := range all {
			got += fmt.Sprintf("%s/%d ", x.GetOperation(), len(x.GetApprovals()))
		}
		got += map[bool]string{true: "complete", false: "incomplete"}[complete]
		if got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

// usedUpIDs is an idAccess in which the id "admin" and the key's own id have no numbers left.
type usedUpIDs struct {
	idAccess
	own   string
	asked bool
}

// standing reports what the client learns about the cluster while it first asks for a number.
func (u *usedUpIDs) standing() standing { return standing{several: u.asked} }

func (u *usedUpIDs) freeNumber(_ context.Context, id string, _ uint64) (uint64, error) {
	u.asked = true
	if id == request.AdminClient || id == u.own {
		return 0, invalid("client %q has used up its numbers", id)
	}
	return 7, nil
}

func TestAnAdministratorWhoseNumbersAreUsedUpHasASpareID(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	own := request.AdminID(request.Key(key.Public().(ed25519.PublicKey)))
	adm := &admin{o: &Options{Key: key, Signer: key}, ids: &usedUpIDs{own: own}}
	first, number, err := adm.chooseNumber(t.Context(), request.KindConfig)
	if err != nil || number != 7 || !strings.HasPrefix(first, own+"/") || request.CheckClient(first) != nil {
		t.Fatalf("got number %d of %q, %v; want number 7 of a valid spare id", number, first, err)
	}
	if again, _, _ := adm.chooseNumber(t.Context(), request.KindConfig); again != first {
		t.Errorf("the spare id is first %q and then %q, which would use up the key's quota", first, again)
	}
	ids := map[string]bool{}
	for range 2 {
		adm = &admin{o: &Options{Signer: &key}, ids: &usedUpIDs{own: own}}
		id, _, _ := adm.chooseNumber(t.Context(), request.KindConfig)
		ids[id] = true
		if len(ids) > 1 || !strings.HasPrefix(id, own+"/") {
			t.Errorf("clients with the same external key have the spare ids %v, want one", ids)
		}
	}
}

func TestOnlyAQuorumRefusesTheListOfProposals(t *testing.T) {
	l, voters := newListing(), quorum.Everybody(4)
	deny := func(replica int, why string) error {
		return l.fail(voters, replica, status.Error(codes.PermissionDenied, why))
	}
	if first, second := deny(0, "no right"), deny(1, "no right"); first != nil || second != nil {
		t.Fatalf("two refusals returned %v and %v, want no error without a quorum", first, second)
	}
	err := deny(2, "send me your key")
	if err == nil || !strings.Contains(err.Error(), "no right") || strings.Contains(err.Error(), "send me") {
		t.Errorf("got %v, want a refusal with the reason that f+1 replicas give", err)
	}
}

func TestTheReasonsForAVoidProposalIncludeARollback(t *testing.T) {
	a := &agenda{members: &members{Latest: &membership.Latest{Config: &config.Config{Admins: []string{"author"}}}}}
	for want, void := range map[string]Proposal{ //maporder: each by itself
		"the name was granted":          {Grant: &Grant{}},
		"another program":               {Program: &Deployment{}},
		"an organisation that it lists": {Space: &Space{}},
	} {
		void.Author = "author"
		if got := a.whyVoid(&void, nil); !strings.Contains(got, want) || !strings.Contains(got, "rollback") {
			t.Errorf("got %q, want %q and a rollback among the reasons", got, want)
		}
	}
}
