package simhook

// Points has every fault point, with the highest chance at which the product still makes progress.
var Points = map[Point]float64{}

// Knobs has every knob, with the values that a search draws from.
var Knobs = map[Knob][]int64{}

// Probes has every probe.
var Probes = []Probe{}
