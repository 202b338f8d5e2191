package main

import (
	"io"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestFinishAsksOnATerminal(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		flags, typed string
		code         int
		state        string
	}{
		{"", "\n", exitFailure, api.UpgradePending},
		{"", "yes\n", exitOK, api.UpgradeFinished},
		{"--yes", "no\n", exitOK, api.UpgradeFinished},
	} {
		n := testnode.Upgraded(t)
		tty, screen := terminal(t)
		_, err := screen.WriteString(c.typed)
		n.Check(err)
		code := run(t.Context(), strings.Fields("cluster upgrade finish --endpoint "+n.Addr+" "+c.flags), streams{in: tty, out: tty, err: tty}, noEnv)
		n.Check(tty.Close())
		shown, _ := io.ReadAll(screen) // ends with an error, because the terminal is closed
		u, err := n.Client.Upgrade(t.Context())
		n.Check(err)
		if code != c.code || u.State != c.state || strings.Contains(string(shown), "[y/N]") != (c.flags == "") {
			t.Errorf("%+v: exit code %d, state %s, screen %q", c, code, u.State, shown)
		}
	}
}
