package bench

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// list is the value of a flag that accepts one value, or several separated by commas.
type list[T int | float64] []T

// set returns the function that parses the flag. If the flag is repeated, the last occurrence wins. kind and most
// describe a valid value, and are used only in the error message.
func (l *list[T]) set(kind string, most int, parse func(string) (T, error)) func(string) error {
	return func(s string) error {
		*l = nil
		for text := range strings.SplitSeq(s, ",") {
			v, err := parse(strings.TrimSpace(text))
			if err != nil {
				return fmt.Errorf("%q is not a %s of at most %d", text, kind, most)
			}
			*l = append(*l, v)
		}
		return nil
	}
}

// at returns the value for a point. A single value applies to all points.
func (l list[T]) at(point int) (v T) {
	if len(l) > 0 {
		v = l[min(point, len(l)-1)]
	}
	return v
}

// series reports whether the flag has several values.
func (l list[T]) series() bool { return len(l) > 1 }

func parseCount(s string) (int, error) {
	v, err := strconv.ParseInt(s, 0, strconv.IntSize)
	return int(v), err
}

func parseRate(s string) (float64, error) { return strconv.ParseFloat(s, 64) }

// Points returns the validated options of every point of the series, or a single element if there is no series. fs is
// the flag set that was passed to Define, after parsing.
func (o *Options) Points(fs *pflag.FlagSet) ([]*Options, error) {
	o.sizeGiven = fs.Changed("size")
	o.keysGiven = fs.Changed("keys")
	if o.outstandings.series() && o.rates.series() {
		return nil, errors.New("only one of --outstanding and --rate can be a list: give the other a single value")
	}

	prefix, err := o.keyPrefix()
	if err != nil {
		return nil, err
	}

	var points []*Options
	for i := range max(1, len(o.outstandings), len(o.rates)) {
		x := *o
		x.prefix = prefix
		x.outstanding = o.outstandings.at(i)
		x.rate = o.rates.at(i)

		// As a single value, 0 selects the default, but it is not allowed in a list.
		switch {
		case o.outstandings.series() && x.outstanding == 0:
			return nil, fmt.Errorf("each value in --outstanding must be between 1 and %d, got 0", maxOutstanding)
		case o.rates.series() && x.rate == 0:
			return nil, errors.New("each value in --rate must be positive, got 0: measure the closed loop separately")
		}

		if err := x.complete(); err != nil {
			return nil, fmt.Errorf("%w%s", err, x.inSeries())
		}
		points = append(points, &x)
	}

	return points, o.checkFiles(len(points))
}

func (o *Options) checkFiles(points int) error {
	switch {
	case o.plot == "":
		return nil
	case points < 2:
		return errors.New("--plot needs at least two points, got one: give a list, such as --outstanding 1,10,100")
	case o.plot == "-":
		return errors.New("--plot cannot write to standard output: give the name of a file")
	case o.plot == o.json:
		return fmt.Errorf("--plot and --json name the same file %s: use two different files", o.plot)
	}
	return nil
}

// label returns the value that distinguishes this point from the others in its series.
func (o *Options) label() string {
	if o.rates.series() {
		return strconv.FormatFloat(o.rate, 'f', -1, 64)
	}
	return strconv.Itoa(o.outstanding)
}

// inSeries returns a suffix for messages that identifies this point, or "" if it is not part of a series.
func (o *Options) inSeries() string {
	switch {
	case o.rates.series():
		return ", with --rate " + o.label()
	case o.outstandings.series():
		return ", with --outstanding " + o.label()
	}
	return ""
}
