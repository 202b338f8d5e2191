package kernel

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

func TestMissingFollowsFlagsAndProtocol(t *testing.T) {
	const all = Prune<<1 - 1
	offer := func(minor uint32, has Features) *fuse.InitIn {
		flags := has.Flags() | fuse.CAP_INIT_EXT
		return &fuse.InitIn{Major: 7, Minor: minor, Flags: uint32(flags), Flags2: uint32(flags >> 32)}
	}
	for name, c := range map[string]struct {
		init *fuse.InitIn
		want Features
	}{
		"5.10":       {offer(32, 0), all},
		"6.1":        {offer(37, KillSuid|KillSetgidForACL), ExpireNames | MapDirect | IDMap | MunmapWaits | Prune},
		"a backport": {offer(37, all&^IDMap), IDMap | MunmapWaits | Prune},
		"6.16":       {offer(44, all), Prune},
		"6.18":       {offer(45, all), 0},
	} {
		if got := Missing(c.init); got != c.want {
			t.Errorf("%s lacks %08b, want %08b", name, got, c.want)
		}
	}
}

func TestMissingFeaturesAreOneLine(t *testing.T) {
	for missing, want := range map[Features][]string{
		0:                  nil,
		Prune:              {"level=INFO", "lacks=NOTIFY_PRUNE"},
		KillSuid | Tmpfile: {"level=WARN", "lacks=HANDLE_KILLPRIV_V2,TMPFILE", "O_TMPFILE fails"},
	} {
		var log strings.Builder
		(&Kernel{Log: slog.New(slog.NewTextHandler(&log, nil)), missing: missing}).LogMissing()
		if lines := strings.Count(log.String(), "\n"); lines != min(len(want), 1) {
			t.Errorf("without %08b the log is %q", missing, &log)
		}
		for _, text := range want {
			if !strings.Contains(log.String(), text) {
				t.Errorf("%q lacks %q", &log, text)
			}
		}
	}
}
