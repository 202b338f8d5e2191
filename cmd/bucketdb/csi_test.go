//go:build linux

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestCSIRefusesBadFlagsAtStart(t *testing.T) {
	t.Parallel()
	socket := "--socket=" + filepath.Join(t.TempDir(), "missing", "csi.sock")
	for want, args := range map[string][]string{
		"--socket is required":  {"csi", "mounter"},
		"must be used together": {"csi", socket, "--node-id=a"},
		"a domain name":         {"csi", socket, "--driver-name=a/b"},
		"no PEM certificate":    {"csi", "mounter", socket, "--ca-file=/dev/null"},
		"missing/csi.sock":      {"csi", socket},
	} {
		if code, _, errs := try(t, noEnv, args...); code == exitOK || !strings.Contains(errs, want) {
			t.Errorf("%q: exit code %d: %s", args, code, errs)
		}
	}
}
