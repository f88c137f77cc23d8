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
		code, err := Compile(source, newest)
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
	f.Add(`[4.50, -0.0, 1E+2, 1e999, 18446744073709551616]`)
	f.Add(`[1.5, 01, "\ud83d", {"a": 1, "a": 2},]`)

	program := loadIn(f, newest, "main = json.decode")
	main := program.Function("main")
	stricter := regexp.MustCompile(`^json.decode: [a-z, ]*(exponent|repeated|Unicode|nesting)`)

	f.Fuzz(func(t *testing.T, text string) {
		var encoded string
		_, err := program.Run(Options{Fuel: MaxFuel}, func(t *Thread) { encoded = t.JSON(t.Call(main, text)) })
		if err != nil {
			if errors.Is(err, ErrInternal) || (json.Valid([]byte(text)) && !stricter.MatchString(err.Error())) {
				t.Fatal(err)
			}
			return
		}

		if !json.Valid([]byte(text)) {
			t.Fatal("invalid JSON was accepted")
		}

		// For valid JSON, the only error is a number beyond the range of a float64, which Go skips.
		var want, got any
		_ = json.Unmarshal([]byte(text), &want)
		_ = json.Unmarshal([]byte(encoded), &got)
		if !json.Valid([]byte(encoded)) || !reflect.DeepEqual(got, want) {
			t.Fatalf("the text became %s", encoded)
		}
	})
}
