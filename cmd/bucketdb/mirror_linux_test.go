package main

import (
	"io"
	"strings"
	"testing"
)

func TestDemoteAsksBeforeItSetsWorkAside(t *testing.T) {
	s := mirrored(t, "1h")
	s.ok("mirror", "promote", "copy")
	s.Put("box", "unsent")
	for _, step := range []struct {
		answer string
		code   int
		stays  bool
	}{{"n\n", exitFailure, true}, {"y\n", exitOK, false}} {
		tty, screen := terminal(t)
		_, err := screen.WriteString(step.answer)
		s.Check(err)
		output := make(chan []byte, 1)
		go func() {
			shown, _ := io.ReadAll(screen) // it ends with an error when the terminal is closed
			output <- shown
		}()
		code := run(t.Context(), []string{"mirror", "demote", "box", "--endpoint", s.Addr}, streams{in: tty, out: io.Discard, err: tty}, noEnv)
		tty.Close()
		shown := <-output
		if code != step.code || !strings.Contains(string(shown), "Demote it?") || strings.Contains(s.Keys("box"), "unsent") != step.stays {
			t.Errorf("after %q the exit code is %d, the bucket has %s, and the terminal shows %q", step.answer, code, s.Keys("box"), shown)
		}
	}
}
