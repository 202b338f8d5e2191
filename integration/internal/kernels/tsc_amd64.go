package main

// readTSC returns the time stamp counter.
func readTSC() int64
