package plot

import (
	"bytes"
	"fmt"
	"slices"
)

// A Point is the measurement for one level of load.
type Point struct {
	Label      string
	Throughput float64 // Throughput is in requests per second.
	P50, P99   int64   // P50 and P99 are latencies in microseconds, and must be at least 1.
}

// Curve renders two or more points as an SVG document, with throughput on the horizontal axis and latency on a
// logarithmic vertical axis.
func Curve(title, subtitle string, points []Point) []byte {
	p := struct {
		Title, Subtitle                  string
		XTicks, YTicks, P50, P99, Labels []mark
	}{Title: title, Subtitle: subtitle}
	x, y := curveAxes(points)
	for _, tick := range x.ticks {
		p.XTicks = append(p.XTicks, mark{spot: spot{x: x.at(tick)}, Text: x.text(tick)})
	}
	for _, tick := range y.ticks {
		p.YTicks = append(p.YTicks, mark{spot: spot{y: y.at(tick)}, Text: y.text(tick)})
	}
	var p50, p99 []spot
	for i, v := range points {
		p50 = append(p50, spot{x: x.at(v.Throughput), y: y.at(v.P50)})
		p99 = append(p99, spot{x: x.at(v.Throughput), y: y.at(v.P99)})
		p.P50 = append(p.P50, mark{spot: p50[i], Text: v.about("p50", v.P50)})
		p.P99 = append(p.P99, mark{spot: p99[i], Text: v.about("p99", v.P99)})
	}
	for i, at := range placeLabels(points, p99, p50) {
		p.Labels = append(p.Labels, mark{spot: at, Text: grouped(points[i].Label)})
	}

	var b bytes.Buffer
	_ = curveTemplate.Execute(&b, p) // This cannot fail, and the tests execute every part of the template.
	return b.Bytes()
}

// curveAxes returns axes that cover all points.
func curveAxes(points []Point) (linearAxis, logAxis) {
	most := 0.0
	low := points[0].P50
	high := points[0].P99
	for _, p := range points {
		most = max(most, p.Throughput)
		low = min(low, p.P50)
		high = max(high, p.P99)
	}
	return newLinearAxis(most), newLogAxis(low, high)
}

func (x *Point) about(quantile string, us int64) string {
	return fmt.Sprintf("%s: %.0f requests/s, %s %.2f ms", grouped(x.Label), x.Throughput, quantile, float64(us)/1000)
}

// box is an area that a text or a marker covers.
type box struct{ left, top, right, bottom float64 }

func (a box) overlaps(b box) bool {
	return a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom
}

// placeLabels finds a free position for each point's label: beside its upper marker,
// above it, or below its lower marker. A position is the left end of the text's base
// line.
func placeLabels(points []Point, upper, lower []spot) []spot {
	var taken []box
	for _, s := range slices.Concat(upper, lower) {
		taken = append(taken, box{
			left:   s.x - markerSize,
			top:    s.y - markerSize,
			right:  s.x + markerSize,
			bottom: s.y + markerSize,
		})
	}
	places := make([]spot, len(points))
	for i := range points {
		width := 0.6 * plotFont * float64(len(grouped(points[i].Label))) // an estimate
		u := upper[i]
		l := lower[i]
		options := []spot{
			{u.x - width/2, u.y - 8}, {u.x - width - 8, u.y + 4}, {u.x + 8, u.y + 4}, {l.x - width/2, l.y + 18},
			{u.x - width/2, u.y - 24},
		}
		for j, at := range options {
			covers := box{left: at.x, top: at.y - plotFont + 2, right: at.x + width, bottom: at.y + 2}
			free := covers.left > plotLeft && covers.right < plotWidth && covers.top > plotTop-10 && covers.bottom < plotBottom
			free = free && !slices.ContainsFunc(taken, covers.overlaps)
			if free || j == len(options)-1 { // The labels of very close points may overlap.
				places[i] = at
				taken = append(taken, covers)
				break
			}
		}
	}
	return places
}
