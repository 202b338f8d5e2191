//go:build !linux

package setup

import "os/exec"

// These checks need Linux. Elsewhere, the first start of a node finds what they would.

func isClockUnsynchronized() bool { return false }
func driveOf(string) string       { return "" }
func isVolatile(string) bool      { return false }
func checkWritable(string) error  { return nil }

// runAs has nothing to do, since nodes have an account of their own only under systemd.
func runAs(*exec.Cmd, *account) {}
