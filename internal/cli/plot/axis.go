package plot

import (
	"math"
	"strconv"
	"strings"
)

// linearAxis is the horizontal axis, in requests/s from 0.
type linearAxis struct {
	ticks    []float64
	decimals int // number of decimal places in the ticks' labels
}

// newLinearAxis covers the values up to most with about six ticks, at steps of 1, 2 or 5 times a power of ten.
func newLinearAxis(most float64) linearAxis {
	exponent := math.Floor(math.Log10(most / 6))
	step := 10 * math.Pow(10, exponent)
	for _, m := range []float64{5, 2, 1} {
		if s := m * math.Pow(10, exponent); s >= most/6 {
			step = s
		}
	}
	a := linearAxis{decimals: max(0, int(-math.Floor(math.Log10(step))))}
	for i := range int(math.Ceil(most/step)) + 1 {
		a.ticks = append(a.ticks, float64(i)*step)
	}
	return a
}

// at returns the x coordinate of a value, in pixels.
func (a *linearAxis) at(v float64) float64 {
	return plotLeft + (plotRight-plotLeft)*v/a.ticks[len(a.ticks)-1]
}

func (a *linearAxis) text(tick float64) string {
	return grouped(strconv.FormatFloat(tick, 'f', a.decimals, 64))
}

// logAxis is the vertical axis, with values in thousandths of the unit of its labels.
type logAxis struct{ ticks []int64 }

// maxFineDecades is the largest number of decades for which the axis also has ticks between the powers of ten.
const maxFineDecades = 4

// newLogAxis returns an axis from the tick at or below low to the one at or above high. low must be positive.
func newLogAxis(low, high int64) logAxis {
	between := []int64{1, 2, 5}
	if math.Log10(float64(high)/float64(low)) > maxFineDecades {
		between = between[:1]
	}
	var a logAxis
	for ten := int64(1); ; ten *= 10 {
		for _, m := range between {
			tick := m * ten
			if tick <= low {
				a.ticks = a.ticks[:0] // Start the axis at this tick instead.
			}
			a.ticks = append(a.ticks, tick)
			if tick >= high && len(a.ticks) > 1 {
				return a
			}
		}
	}
}

// at returns the y coordinate of a value, in pixels.
func (a *logAxis) at(v int64) float64 {
	low := float64(a.ticks[0])
	high := float64(a.ticks[len(a.ticks)-1])
	return plotBottom - (plotBottom-plotTop)*math.Log(float64(v)/low)/math.Log(high/low)
}

func (a *logAxis) text(tick int64) string {
	return grouped(strconv.FormatFloat(float64(tick)/1000, 'f', -1, 64))
}

// grouped inserts thousands separators into a decimal number.
func grouped(number string) string {
	whole, fraction, _ := strings.Cut(number, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if fraction != "" {
		whole += "." + fraction
	}
	return whole
}
