//go:build linux

package contract

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

// contestedNumber is the first number of every job that has a session, as if all had asked for the next one at once.
const contestedNumber = 1

// A plain caller has no library, so it numbers and signs its requests itself.
type plain struct {
	post     poster
	proxied  bool
	sessions bool // sessions tells requests apart by a random session. Otherwise, the jobs must share a counter.
}

// A submission is the body of POST /v1/submit.
type submission struct {
	Client    string `json:"client,omitempty"`
	Number    uint64 `json:"number,omitempty"`
	Session   uint64 `json:"session,omitempty"`
	Since     uint64 `json:"since,omitempty"`
	Op        []byte `json:"op"`
	Signature []byte `json:"signature,omitempty"`
}

func (p plain) prepare(_ context.Context, j *job) answer {
	number := j.lab.lastNumber.Add(1)
	var session uint64
	if p.sessions {
		session = 1 + rand.Uint64N(math.MaxUint32)
		if !j.numbered {
			number = contestedNumber
		}
	}

	j.numbered = true
	return answer{Verdict: unknown, Request: fmt.Sprint(number, session)}
}

func (p plain) send(ctx context.Context, j *job) answer {
	request := j.stored
	if request == "" {
		request = p.prepare(ctx, j).Request
	}
	s := submission{Client: fmt.Sprint(j.id), Op: []byte(j.op)}
	if _, err := fmt.Sscan(request, &s.Number, &s.Session); err != nil {
		return failure(err)
	}

	to := j.replica()
	if p.proxied {
		to = j.proxy()
	} else if !j.lab.NoKeys {
		s.Client = j.client()
		if err := s.sign(j.lab); err != nil {
			return failure(err)
		}
	}

	a := p.post(ctx, to, s)
	a.Request = request
	return a
}

// sign signs with the current key. It follows docs/reference/signing.md instead of calling the code under test.
func (s *submission) sign(l *lab) error {
	cfg, err := config.Load(l.Path("pbft.yaml"))
	if err != nil {
		return err
	}
	key, _, err := pbftclient.ReadKey(l.Path(keyFile))
	if err != nil {
		return err
	}

	digest := sha256.Sum256(slices.Concat([]byte("pbft1/value\x00"), cfg.ClusterID[:], s.Op))
	session := binary.BigEndian.Uint64(digest[:]) | 1<<63
	if s.Session != 0 {
		session = (s.Session << 32) | (session & math.MaxUint32)
	}

	const kindOperation, noClientTime = 1, 0x7ff8000000000001
	signed := append([]byte("pbft1/group\x00"), cfg.ClusterID[:]...)
	signed = appendSized(signed, []byte(s.Client))
	signed = binary.BigEndian.AppendUint64(signed, session)
	signed = binary.BigEndian.AppendUint32(signed, 1) // The group has one request.
	signed = binary.BigEndian.AppendUint64(signed, s.Number)
	signed = append(signed, kindOperation)
	signed = appendSized(signed, s.Op)
	signed = binary.BigEndian.AppendUint64(signed, noClientTime)
	signed = appendSized(signed, nil) // There is no reply URL.

	s.Signature = slices.Concat(key.Public().(ed25519.PublicKey), ed25519.Sign(key, signed))
	return nil
}

func appendSized(to, data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(to, uint32(len(data))), data...)
}
