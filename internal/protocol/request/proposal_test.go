package request

import (
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestTheIDOfAProposalIsAsDocumented(t *testing.T) {
	p := Proposal{Serial: 7, Author: Key{1}, Op: []byte("op"), State: ProposalOpen, Approvals: []Key{{1}, {2}},
		CreatedUS: 5}
	// The id was computed from docs/internals/encoding.md, without this package.
	const want = "1e34f0961aa38052c635423de0466fceae732f92907d82a5a45bcc06ca1961e7"
	if id, err := ParseProposalID(" " + want + "\n"); err != nil || p.ID() != id {
		t.Errorf("the id is %s, want %s: %v", p.ID(), want, err)
	}
	b := p.Append(nil)
	r := crypto.NewReader(b)
	if got := ReadProposal(&r); r.Done() != nil || !reflect.DeepEqual(got, p) || len(b) != p.Size() {
		t.Errorf("%+v is read back as %+v from %d bytes", p, got, len(b))
	}
}

func TestWhoMayUseAClientIDOfTheNameAdmin(t *testing.T) {
	key := Key{0xab}
	own, other := AdminID(key), AdminID(Key{1})
	rules := []AdminRules{{0, 1}, {1, 1}, {1, 2}}
	for id, want := range map[string][3]bool{
		AdminClient:  {true, true, true},
		own:          {true, true, true},
		own + "/7":   {true, true, true},
		own + "7":    {true, true, false},
		"admin/":     {true, true, false},
		"admin/7":    {true, true, false},
		other:        {true, false, false},
		other + "/7": {true, false, false},
	} {
		for i, r := range rules {
			if got := r.Allow(key, id); got != want[i] {
				t.Errorf("with the rules %+v, Allow(%q) = %v, want the opposite", r, id, got)
			}
		}
	}
}
