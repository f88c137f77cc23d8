package program

import "github.com/pbft-go/pbft/internal/program/script"

// Language is the newest version of the language, the module and their prices. It is the application's app_version.
const Language = 2

// timesCheckedSince is the first language in which set_timer refuses a duration.
const timesCheckedSince = 1

// modules holds the module pbft for each language.
var modules = [Language + 1]*script.Module{newModule(0), newModule(1), newModule(2)}

// A tariff holds the prices that differ between the languages. BenchmarkPrices compares them with the real costs.
type tariff struct {
	scan        int // beginning a scan
	scannedByte int // each byte of the keys that it returns
	event       int
}

var tariffs = [Language + 1]tariff{
	{scan: 40_000, scannedByte: 16, event: writePrice},
	{scan: 4000, scannedByte: hashPrice, event: 1000},
	{scan: 4000, scannedByte: hashPrice, event: 1000},
}

func (c *call) tariff() *tariff { return &tariffs[c.language] }
