package main

import (
	"strings"
	"testing"
)

func TestBackupForgetLeavesARestorableBackup(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "stays", "goes")
	s.Put("other", "file")
	s.ok("backup", "create", dir)
	s.ok("rm", "box/goes")
	s.ok("backup", "create", dir)

	offline := func(args ...string) (code int, out, errs string) {
		var o, e strings.Builder
		code = run(t.Context(), args, streams{out: &o, err: &e}, noEnv)
		return code, o.String(), e.String()
	}
	for _, step := range []struct {
		code       int
		args, says string
	}{
		{exitUsage, "", "--keep-daily"},
		{exitUsage, "--keep-last=1 --keep-daily=-1", "negative"},
		{exitUsage, "--keep-within=6m", "days or hours"},
		{exitFailure, "--keep-last=1 box typo", "no backup of"},
		{exitOK, "--keep-within=1d", "removed 0 of 4"},
		{exitOK, "--keep-last=1 --dry-run", "would remove 2 of 4"},
		{exitOK, "--keep-last=1 bd://box", "removed 1 of 2"},
		{exitOK, "--keep-last=1", "removed 1 of 3"},
		{exitOK, "--keep-hourly=1 --keep-daily=1 --keep-weekly=1 --keep-monthly=1 --keep-yearly=1", "box  hourly, daily, weekly, monthly, yearly"},
	} {
		code, out, errs := offline(append([]string{"backup", "forget", dir}, strings.Fields(step.args)...)...)
		if code != step.code || !strings.Contains(out+errs, step.says) {
			t.Fatalf("%s exits with %d: %s%s", step.args, code, out, errs)
		}
	}
	if code, _, errs := offline("backup", "check", dir); code != exitOK {
		t.Error(errs)
	}
	s.ok("backup", "restore", dir, "box", "--as", "back")
	s.ok("cat", "back/stays")
}
