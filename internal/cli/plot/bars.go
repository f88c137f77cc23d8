package plot

import (
	"fmt"
	"math"
	"strings"
)

// barWidth is the width of a bar in pixels, including the gap to its neighbour. It must match bars.svg.tmpl.
const barWidth = 44

// A Group is a pair of bars that are compared with each other.
type Group struct {
	Label  string     // Label is written below the bars, with a line break in place of each ", ".
	Values [2]float64 // Values must be positive.
}

// bar is a rectangle that stands on the horizontal axis. Its spot is the middle of its upper edge.
type bar struct {
	mark
	Height string
	Second bool // Second reports whether this is the right-hand bar of its pair.
}

// caption is the label of a group.
type caption struct {
	spot
	Lines []string
}

// Bars renders one or more groups as an SVG document. names identifies the left and the right bar of each group. The
// axis is logarithmic, so that groups which differ by orders of magnitude can be read side by side.
func Bars(title, subtitle string, names [2]string, groups []Group) []byte {
	p := struct {
		Title, Subtitle string
		Names           [2]string
		YTicks          []mark
		Bars            []bar
		Captions        []caption
	}{Title: title, Subtitle: subtitle, Names: names}
	thousandths := func(v float64) int64 { return max(int64(v*1000), 2) }
	low := math.Inf(1)
	high := 0.0
	for _, g := range groups {
		low = min(low, g.Values[0], g.Values[1])
		high = max(high, g.Values[0], g.Values[1])
	}
	y := newLogAxis(thousandths(low)/2, thousandths(high)) // The axis starts below the smallest bar, to keep it visible.
	p.YTicks = y.yTicks()
	width := float64(plotRight-plotLeft) / float64(len(groups))
	for i, g := range groups {
		middle := plotLeft + (float64(i)+0.5)*width
		p.Captions = append(p.Captions, caption{spot: spot{x: middle}, Lines: strings.Split(g.Label, ", ")})
		for side, v := range g.Values {
			top := spot{x: middle + (float64(side)-0.5)*barWidth, y: y.at(thousandths(v))}
			p.Bars = append(p.Bars, bar{
				mark:   mark{spot: top, Text: barText(v)},
				Height: fmt.Sprintf("%.1f", plotBottom-top.y),
				Second: side == 1,
			})
		}
	}
	return render("bars.svg.tmpl", p)
}

// barText formats the value of a bar. Only values below 10 keep a fraction.
func barText(v float64) string {
	if v < 10 {
		return fmt.Sprintf("%.2g", v)
	}
	return grouped(fmt.Sprintf("%.0f", v))
}
