package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// entriesParams are the parameters of GET /v1/entries.
var entriesParams = map[string]uint64{
	"key": anyText, "prefix": anyText, "after": anyText, "limit": signedanswer.MaxLimit, "keys_only": anyText,
	"key_base64": anyText, "prefix_base64": anyText, "after_base64": anyText,
}

// ListEntries returns one entry, or a page of entries.
func (h Queries) ListEntries(ctx context.Context, in *pbftv1.ListEntriesRequest) (*pbftv1.ListEntriesResponse, error) {
	s := h.s
	const most = signedanswer.MaxLimit
	limit, err := s.MayList(ctx, s.gate.RightToMirror(), "limit", in.GetLimit(), most, most)
	if err != nil {
		return nil, err
	}

	key, keyErr := keyIn("key", in.Key, in.KeyBase64)
	prefix, prefixErr := keyIn("prefix", in.Prefix, in.PrefixBase64)
	after, afterErr := keyIn("after", in.After, in.AfterBase64)
	if err := cmp.Or(keyErr, prefixErr, afterErr); err != nil {
		return nil, err
	}

	hasKey := in.Key != nil || in.KeyBase64 != nil
	if hasKey && (prefix != "" || after != "" || in.GetLimit() != 0) {
		return nil, Invalid("key", "selects a single entry, so leave out prefix, after and limit")
	}

	return Ask(ctx, func(ctx context.Context) (*pbftv1.ListEntriesResponse, error) {
		var page mirror.Page
		if hasKey {
			page, err = mirror.Get(ctx, callersAsker{s}, key)
		} else {
			wanted := mirror.Range{Prefix: prefix, After: after, Limit: limit, Values: !in.GetKeysOnly()}
			page, err = mirror.ReadPage(ctx, callersAsker{s}, wanted)
		}
		return entriesResponse(page, !in.GetKeysOnly()), err
	})
}

// keyIn returns the bytes of a field that can be given as text or in base64.
func keyIn(field string, text, encoded *string) (key string, _ error) {
	switch {
	case text != nil && encoded != nil:
		return "", Invalid(field, "is also given as %s_base64: leave out one of the two", field)
	case text != nil:
		key = *text
	case encoded != nil:
		decoded, err := base64.StdEncoding.DecodeString(*encoded)
		if err != nil {
			return "", Invalid(field+"_base64", "is not base64 (%v); in a URL, write each + as %%2B", err)
		}
		key = string(decoded)
	}

	if len(key) > signedanswer.MaxPrefix {
		return "", Invalid(field, "has %d bytes, but the limit is %d", len(key), signedanswer.MaxPrefix)
	}
	return key, nil
}

func entriesResponse(page mirror.Page, values bool) *pbftv1.ListEntriesResponse {
	out := &pbftv1.ListEntriesResponse{More: page.More, Batch: page.Batch}
	for _, entry := range page.Entries {
		shown := &pbftv1.StateEntry{}
		shown.Key, shown.KeyBase64 = textOrBase64([]byte(entry.Key))
		if values {
			shown.Value, shown.ValueBase64 = textOrBase64(entry.Value)
		}
		out.Entries = append(out.Entries, shown)
	}
	return out
}

// A callersAsker implements mirror.Asker with the rights of a call's caller or, at a proxy, with those of the proxy.
// Unlike a clusterSource, it never settles for this replica's own word.
type callersAsker struct{ s *Server }

// Ask keeps trying until the replicas answer or refuse, or the call ends.
func (c callersAsker) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	// A replica cannot tell why its peers do not sign, so the failure has to reach package mirror, which drops the limit.
	mayBeUnknown := c.s.o.MayHaveOlderPeers != nil && c.s.o.MayHaveOlderPeers() && signedanswer.HasLimit(subject, op)

	for pauses := mirror.Pauses(); ; {
		out, err := c.s.backend.Answer(ctx, FreshQuestion(subject, op))

		// Asking again would add to an overload, or hold up a stop.
		hopeless := status.Code(err) == codes.ResourceExhausted || errors.Is(err, ErrStopping)
		if err == nil || hopeless || mayBeUnknown || !mirror.MayPass(err) {
			return out.GetAnswer(), err
		}
		if !pauses.Sleep(ctx) {
			return nil, ctx.Err()
		}
	}
}
