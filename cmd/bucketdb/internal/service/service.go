// Package service runs nodes as services of systemd.
//
// The directory units is the only source of the unit files: this package embeds them, and a release
// copies them into its tarballs and packages. [Files] computes what a machine still lacks for a
// node, and writes nothing. [EnsureUser] and [Start] change the machine, and need root.
package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// Available reports whether systemd runs this machine, by the test of sd_booted(3).
func Available() bool {
	info, err := os.Lstat("/run/systemd/system")
	return err == nil && info.IsDir()
}

// Start has systemd read its files again, enables the units for each boot, and asks it to start
// them. It does not wait, because a node that waits for others is "starting" for as long as that
// takes: poll the node and [Failed]. A unit that runs already goes on.
func Start(ctx context.Context, units ...string) error {
	if _, err := run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	if err := systemctl(ctx, units, "enable"); err != nil {
		return err
	}
	for _, unit := range units {
		// Earlier failures must neither count for Failed nor exhaust the limit on starts. This fails
		// for a unit that systemd has not loaded, which has no failures to forget.
		_ = systemctl(ctx, []string{unit}, "reset-failed")
	}
	return systemctl(ctx, units, "start", "--no-block")
}

// Failed returns nil while a unit that was started runs or is starting. If the unit has failed, has
// stopped or keeps restarting, the error ends with the last lines of its journal.
func Failed(ctx context.Context, unit string) error {
	properties, err := run(ctx, "systemctl", "show", "--property=ActiveState,SubState,NRestarts,Job", "--", unit)
	if err != nil {
		return err
	}
	problem := problemOf(properties)
	if problem == "" {
		return nil
	}
	journal, err := run(ctx, "journalctl", "--unit="+unit, "--boot", "--lines=15", "--output=cat", "--no-pager", "--quiet")
	if err != nil {
		journal = err.Error()
	}
	return cli.Advise(withLines(fmt.Errorf("%s %s", unit, problem), journal), "'journalctl -u %s' shows its whole log.", unit)
}

// problemOf describes what is wrong with a unit, given the output of "systemctl show", or returns "".
func problemOf(properties string) string {
	value := map[string]string{}
	for line := range strings.Lines(properties) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), "=")
		value[name] = text
	}
	state, queued := value["ActiveState"], value["Job"] != ""
	switch {
	// One failure may pass, as when a port is still taken. The second one counts.
	case strings.HasPrefix(value["SubState"], "auto-restart") && value["NRestarts"] != "0":
		return "keeps restarting"
	case state == "failed" && !queued:
		return "has failed"
	case state == "inactive" && !queued: // also when a mount that it requires has failed
		return "is not running"
	}
	return ""
}

func systemctl(ctx context.Context, units []string, args ...string) error {
	_, err := run(ctx, "systemctl", slices.Concat(args, []string{"--"}, units)...)
	return err
}

// run returns the standard output of a program. Its error includes the program's standard error.
func run(ctx context.Context, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", withLines(fmt.Errorf("%s %s: %w", program, strings.Join(args, " "), err), stderr.String())
	}
	return string(out), nil
}

// withLines appends text to err. Each line is an error of its own, because the command
// line escapes the newlines within one.
func withLines(err error, text string) error {
	all := []error{err}
	for line := range strings.Lines(text) {
		all = append(all, errors.New(strings.TrimSpace(line)))
	}
	return errors.Join(all...)
}
