//go:build !linux

package transport

// limitUnacknowledged leaves it to the deadlines to find a dead peer.
func limitUnacknowledged(uintptr) {}
