package script

import (
	"math/big"
	"testing"
)

func TestDecimalsCompareAndScaleLikeExactFractions(t *testing.T) {
	exact := map[string]*big.Rat{}
	for _, sign := range []string{"", "-"} {
		for _, digits := range []string{"0", "0.00", "1", "10", "1.0", "0.01", "1.005", "99.9", "9223372036854775808"} {
			for _, exponent := range []string{"", "e0", "E+2", "e-2", "e17"} {
				text := sign + digits + exponent
				exact[text], _ = new(big.Rat).SetString(text)
			}
		}
	}

	program := loadIn(t, newest, "main = json.decode")
	_, err := program.Run(Options{Fuel: MaxFuel}, func(thread *Thread) {
		for a := range exact {
			x := thread.Call(program.Function("main"), a)
			want := new(big.Rat).Mul(exact[a], big.NewRat(100, 1))
			fits := want.IsInt() && want.Num().IsInt64()
			if got, ok := thread.Scale(x, 2); ok != fits || (ok && got != want.Num().Int64()) {
				t.Errorf("%s scales to %d, %v; want %v", a, got, ok, want)
			}

			for b := range exact {
				y := thread.Call(program.Function("main"), b)
				if order := exact[a].Cmp(exact[b]); thread.compare(x, y) != order || thread.equal(x, y) != (order == 0) {
					t.Errorf("%s and %s do not compare as %d", a, b, order)
				}
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
