//go:build !linux

package main

import "testing"

func freeAddress(t *testing.T) string {
	t.Skip("tests that start a node need integration/harness, which is for Linux")
	return ""
}
