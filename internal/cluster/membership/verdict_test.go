package membership

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestStrangersCannotRefuseAKeyWithoutACorrectVoter(t *testing.T) {
	c, err := FromFile(fileOf(t, "abcd"))
	if err != nil {
		t.Fatal(err)
	}
	// At each address, the voter refuses (v), a stranger refuses (s), or nobody has answered yet (-).
	reports := map[rune]report{
		'v': {err: status.Error(codes.Unauthenticated, "unknown key")},
		's': {err: status.Error(codes.Unavailable, "authentication handshake failed"), strangerDenied: true},
	}
	for answers, want := range map[string]error{
		"ssss": ErrUnconfirmed, "sss-": ErrUnconfirmed, "vsss": ErrUnconfirmed, "vv--": ErrUnconfirmed,
		"vvs-": ErrDenied, "vvv-": ErrDenied,
	} {
		s := &search{cluster: c}
		for i, a := range answers {
			s.current = append(s.current, &source{Endpoint: c.Endpoint(i), heard: a != '-', last: reports[a]})
		}
		err := s.verdict()
		if !errors.Is(err, want) || strings.Contains(answers, "s") != strings.Contains(err.Error(), "revoked") {
			t.Errorf("%s: got %q, want %q, with a hint at revocation if a stranger has refused", answers, err, want)
		}
	}
}
