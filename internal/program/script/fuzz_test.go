package script

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func FuzzProgram(f *testing.F) {
	for i, form := range allForms() {
		operands := slices.Concat(smallOperands[i%len(smallOperands):], smallOperands)[:form.arity]
		f.Add(form.source() + "\nmain(" + strings.Join(operands, ", ") + ")")
	}
	for seed := range uint64(10) {
		f.Add(randomProgram(seed) + "\nmain()")
	}

	f.Fuzz(func(t *testing.T, source string) {
		code, err := Compile(source)
		if err != nil {
			if strings.Contains(err.Error(), ": "+ErrInternal.Error()) {
				t.Fatal(err)
			}
			return
		}

		_, used, err := code.Load(Options{Fuel: sweepFuel})
		if errors.Is(err, ErrInternal) {
			t.Fatalf("%#v", err)
		}

		_, usedAgain, errAgain := code.Load(Options{Fuel: sweepFuel})
		if used != usedAgain || fmt.Sprint(err) != fmt.Sprint(errAgain) {
			t.Fatalf("one run gave %v for %d units, and the next %v for %d", err, used, errAgain, usedAgain)
		}
	})
}

func FuzzJSON(f *testing.F) {
	f.Add(`{"b": [1, -20, null, true], "a": {"\ud83d\ude00\n\u0001\/": "é"}}`)
	f.Add(`[1.5, 01, "\ud83d", {"a": 1, "a": 2},]`)

	main := load(f, "main = json.decode").Function("main")
	stricter := regexp.MustCompile(`^json.decode: [a-z ]*(64 bits|repeated|Unicode|nesting)`)

	f.Fuzz(func(t *testing.T, text string) {
		var encoded string
		_, err := Run(Options{Fuel: MaxFuel}, func(t *Thread) { encoded = t.JSON(t.Call(main, text)) })
		if err != nil {
			if errors.Is(err, ErrInternal) || (json.Valid([]byte(text)) && !stricter.MatchString(err.Error())) {
				t.Fatal(err)
			}
			return
		}

		var want, got any
		if err := json.Unmarshal([]byte(text), &want); err != nil {
			t.Fatalf("invalid JSON was accepted: %v", err)
		}
		if err := json.Unmarshal([]byte(encoded), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("the text became %s (%v)", encoded, err)
		}
	})
}
