package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

func TestOnlyATerminalGetsTheSecrets(t *testing.T) {
	announce := func(out io.Writer) {
		s := serverFlags{metadata: "/m", asks: true, out: cli.Escaping(out)}
		s.announceRoot(auth.Root{Key: auth.Key{ID: "root", Secret: "of-root"}, Path: "/m/root.credentials"})
		s.announceSecret("of-the-cluster")
	}
	var log bytes.Buffer
	announce(&log)
	tty, screen := terminal(t)
	announce(tty)
	tty.Close()
	shown, _ := io.ReadAll(screen) // it ends with EIO

	for _, secret := range []string{"of-root", "of-the-cluster"} {
		if strings.Contains(log.String(), secret) || !bytes.Contains(shown, []byte(secret)) {
			t.Errorf("%s: the log has %q, and the terminal %q", secret, &log, shown)
		}
	}
	wantOutput(t, log.String(), "/m/root.credentials")
	wantOutput(t, log.String(), "/m/cluster.secret")
}
