package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// systemd orders logins after remote-fs.target, and that after each mount without nofail.
func TestSampleMountUnitDoesNotHoldUpTheBoot(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("internal/service/units/mnt-photos.mount")
	if err != nil {
		t.Fatal(err)
	}
	_, options, _ := strings.Cut(string(unit), "\nOptions=")
	options, _, _ = strings.Cut(options, "\n")
	if !slices.Contains(strings.Split(options, ","), "nofail") {
		t.Errorf("the options are %q", options)
	}
}

// The unit's command line and environment leave the directories to server.yaml.
func TestSystemdUnitYieldsToTheConfigFile(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("internal/service/units/bucketdb.service")
	if err != nil {
		t.Fatal(err)
	}
	vars, directives := map[string]string{}, map[string]string{}
	for line := range strings.SplitSeq(string(unit), "\n") {
		key, value, _ := strings.Cut(line, "=")
		directives[key] = value
		if name, value, _ := strings.Cut(value, "="); key == "Environment" {
			vars[name] = value
		}
	}
	args := strings.Fields(directives["ExecStart"])[1:]
	args[slices.Index(args, "--config")+1] = write(t, "server.yaml", "storage: [/disk1, /disk2]")
	vars["BUCKETDB_DEFAULT_STORAGE"] += t.TempDir() // not the store of a node on this machine
	c, err := settled(t, envOf(vars), args...)
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"storage": "[/disk1,/disk2]", "metadata": "/var/lib/bucketdb/metadata"} {
		if got := c.Flags().Lookup(flag).Value.String(); got != want {
			t.Errorf("%s is %s, want %s", flag, got, want)
		}
	}
	if families := directives["RestrictAddressFamilies"]; !strings.Contains(families, "AF_NETLINK") {
		t.Errorf("net.InterfaceAddrs fails with only %s", families)
	}
}
