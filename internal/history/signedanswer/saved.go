package signedanswer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/files"
	"github.com/pbft-go/pbft/internal/wire"
)

// The libraries have the same limits and rules (docs/internals/answers.md), so that all verifiers agree on a file.
const (
	// maxValues is enough for the evidence of the largest cluster. Each value takes far more memory than its text.
	maxValues = 1 << 17
	maxDepth  = 32
)

var (
	errSeveral = errors.New("it holds more than one receipt or answer: save each in a file of its own, and verify those")
	errNoProof = errors.New(`it holds no receipt or answer, either on its own or in a field named "receipt" or "answer"`)
)

// Saved is the content of a file with a proof. Exactly one field is set.
type Saved struct {
	Receipt  *pbftv1.Receipt
	Answer   *pbftv1.Answer
	Evidence *pbftv1.Evidence
}

// ParseSaved decodes a file from an untrusted source, which may hold the whole response to a call, or notes beside the
// proof. It does not check the signatures.
func ParseSaved(file []byte) (Saved, error) {
	text := files.DecodeText(file)
	if err := checkJSON(text); err != nil {
		return Saved{}, err
	}

	proof, err := unwrap(text)
	if err != nil {
		return Saved{}, err
	}

	var saved Saved
	switch fields := fieldsOf(proof); {
	case fields["exhibits"] != nil:
		saved.Evidence = &pbftv1.Evidence{}
		err = wire.Marshaler{}.Unmarshal(proof, saved.Evidence)
	case fields["signatures"] == nil:
		err = errNoProof
	case fields["nonce"] != nil:
		saved.Answer = &pbftv1.Answer{}
		err = wire.Marshaler{}.Unmarshal(proof, saved.Answer)
	default:
		saved.Receipt = &pbftv1.Receipt{}
		err = wire.Marshaler{}.Unmarshal(proof, saved.Receipt)
	}
	return saved, err
}

// checkJSON returns an error unless a text is one JSON value, which is within the limits and repeats no name.
func checkJSON(text []byte) error {
	if len(text) == 0 {
		return errors.New("it is empty, which is not valid JSON: the command that wrote it may have failed")
	}

	count := func(mark string) int { return bytes.Count(text, []byte(mark)) }
	if count(",")+count("[")+count("{") >= maxValues {
		return fmt.Errorf("it has %d values or more, which is too many for a proof", maxValues)
	}

	if damage, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, &struct{}{})); ok {
		return fmt.Errorf("it is not valid JSON after byte %d of %d: it may have been cut short, had its lines wrapped, or "+
			"had other text or proofs added", max(damage.Offset-1, 0), len(text))
	}

	in := json.NewDecoder(bytes.NewReader(text))
	in.UseNumber()
	return checkValue(in, 1)
}

// checkValue reads the next value of a valid text. If that repeated a name, two readers could disagree about it.
func checkValue(in *json.Decoder, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("it is nested more than %d deep", maxDepth)
	}
	first, err := in.Token()
	if _, nests := first.(json.Delim); !nests {
		return err
	}

	seen := map[json.Token]bool{}
	for in.More() {
		if first == json.Delim('{') {
			name, _ := in.Token() // The syntax is valid.
			if seen[name] {
				return fmt.Errorf("an object in it has more than one field named %.64q", name)
			}
			seen[name] = true
		}
		if err := checkValue(in, depth+1); err != nil {
			return err
		}
	}

	_, err = in.Token()
	return err
}

// unwrap returns the object in a field named "answer" or "receipt", or else the whole text.
func unwrap(text []byte) ([]byte, error) {
	var proofs [][]byte
	for name, value := range fieldsOf(text) { //maporder: the order of several proofs does not matter
		// Equal lengths keep out letters beyond ASCII, on whose case languages disagree.
		is := func(word string) bool { return len(name) == len(word) && strings.EqualFold(name, word) }
		if (is("answer") || is("receipt")) && value[0] == '{' {
			proofs = append(proofs, value)
		}
	}

	switch len(proofs) {
	case 0:
		return text, nil
	case 1:
		return proofs[0], nil
	}
	return nil, errSeveral
}

// fieldsOf returns the fields of a valid JSON value, which has none unless it is an object.
func fieldsOf(value []byte) (fields map[string]json.RawMessage) {
	_ = json.Unmarshal(value, &fields)
	return fields
}
