package idempotency

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"
)

func sampleShortage() *Shortage {
	return &Shortage{Name: "shop", Held: 5000, Share: 5100, Retention: day, HalfFill: 70 * time.Minute}
}

func TestTheEncodingOfAShortageNeverChanges(t *testing.T) {
	s := sampleShortage()
	s.Wait = time.Minute

	const want = "8827" + "ec27" + "80a305" + "e820" + "3c" + "73686f70"
	if got := hex.EncodeToString(s.Append(nil)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := ParseShortage(s.Append(nil)); *got != *s {
		t.Errorf("read %+v, want %+v", got, s)
	}
	if got := ParseShortage(nil); got != nil {
		t.Errorf("a verdict of version 7 has the shortage %+v", got)
	}
}

func TestARefusalNamesARemedyThatHelpsItsCaller(t *testing.T) {
	for want, edit := range map[string]func(*Shortage){
		`"pbft retention shop 1h"`:          func(*Shortage) {},
		`"pbft retention shop 30m"`:         func(s *Shortage) { s.Retention = time.Hour },
		`"pbft retention shop 10m"`:         func(s *Shortage) { s.HalfFill = 20 * time.Minute },
		"no retention fits":                 func(s *Shortage) { s.Retention, s.HalfFill, s.Wait = 1, 9, 1 },
		"makes room for now (see":           func(s *Shortage) { s.HalfFill = 0 },
		"5m is enough for as long as":       func(s *Shortage) { s.HalfFill = 9 * time.Minute },
		`"pbft retention 1h"`:               func(s *Shortage) { s.Name = "" },
		`"pbft retention -- -x 1h"`:         func(s *Shortage) { s.Name = "-x" },
		`"pbft retention 'a;$(b)' 1h"`:      func(s *Shortage) { s.Name = "a;$(b)" },
		"expire in about 9 minutes":         func(s *Shortage) { s.Wait = 9 * time.Minute },
		"so try again then":                 func(s *Shortage) { s.Retention, s.Wait = time.Hour, time.Minute },
		"raise idempotency_memory":          func(s *Shortage) { s.HalfFill = 13 * time.Minute },
		"other clients have filled the mem": func(s *Shortage) { s.Share = 0 },
	} {
		s := sampleShortage()
		edit(s)
		if got := s.Explain(); !strings.Contains(got, want) {
			t.Errorf("%+v is explained without %s: %s", s, want, got)
		}
	}
}
