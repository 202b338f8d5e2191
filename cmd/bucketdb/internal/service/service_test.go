//go:build linux

package service

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// settings returns the lines of a unit file that are not comments.
func settings(content string) []string {
	return slices.DeleteFunc(strings.Split(content, "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTemplateDiffersFromTheUnitOnlyInNames(t *testing.T) {
	unit, err := units.ReadFile("units/bucketdb.service")
	check(t, err)
	template, err := units.ReadFile("units/bucketdb@.service")
	check(t, err)
	plain := strings.NewReplacer("-%i", "", " %i", "").Replace(string(template))
	if !slices.Equal(settings(plain), settings(string(unit))) {
		t.Errorf("the template has other settings than the unit:\n%s", template)
	}
	for _, own := range []string{"--config /etc/bucketdb/server-%i.yaml\n", "\nStateDirectory=bucketdb-%i\n"} {
		if !strings.Contains(string(template), own) {
			t.Errorf("the template lacks %q", own)
		}
	}
}

func TestFilesIncludeTheUnitUnlessItIsInstalled(t *testing.T) {
	installed := t.TempDir()
	paths := func(program string, n Node) (paths []string, first string) {
		t.Helper()
		all, err := files([]string{"/nowhere", installed}, program, n)
		check(t, err)
		for _, f := range all {
			paths = append(paths, strings.TrimPrefix(f.Path, "/etc/systemd/system/"))
		}
		return paths, string(all[0].Content)
	}
	lone, second := Node{Metadata: "/srv/m"}, Node{Instance: "2", Metadata: "/srv/m"}
	got, unit := paths("/opt/100% db/bucketdb", lone)
	if !slices.Equal(got, []string{"bucketdb.service", "bucketdb.target", "bucketdb.service.d/10-setup.conf"}) ||
		!slices.Contains(settings(unit), `ExecStart="/opt/100%% db/bucketdb" server --config /etc/bucketdb/server.yaml`) {
		t.Errorf("%q:\n%s", got, unit)
	}
	check(t, os.WriteFile(installed+"/bucketdb.service", nil, 0o644))
	check(t, os.WriteFile(installed+"/bucketdb.target", nil, 0o644))
	got, _ = paths("/root/bucketdb", lone) // the installed unit names its own program
	if !slices.Equal(got, []string{"bucketdb.service.d/10-setup.conf"}) {
		t.Errorf("with an installed unit: %q", got)
	}
	got, _ = paths("/opt/bucketdb", second)
	if !slices.Equal(got, []string{"bucketdb@.service", "bucketdb@2.service.d/10-setup.conf"}) {
		t.Errorf("for an instance: %q", got)
	}
}

func TestDropInOpensTheSandboxForTheDirectories(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link")
	check(t, os.Symlink("/home", link))
	const user = "[Service]|DynamicUser=no|User=bucketdb|"
	for name, c := range map[string]struct {
		node Node
		want string
	}{
		"the state directory": {Node{Metadata: "/var/lib/bucketdb/metadata", Storage: []string{"/var/lib/bucketdb/chunks"}},
			"RequiresMountsFor=/var/lib/bucketdb/metadata|" + user + "ReadWritePaths=/var/lib/bucketdb/metadata|ProtectSystem=full"},
		"data disks": {Node{Metadata: "/fast/m", Storage: []string{"/hdd/a-1/c", "/hdd/b 2/", "/usr/data"}},
			`RequiresMountsFor=/fast/m|After=hdd-a\x2d1-c.mount hdd-a\x2d1.mount hdd-b\x202.mount hdd.mount usr-data.mount usr.mount|` +
				user + "ReadWritePaths=/fast/m -/usr/data|ProtectSystem=full"},
		"special characters": {Node{Metadata: `/a "b"/5%\`},
			`RequiresMountsFor="/a \"b\"/5%%\\"|` + user + `ReadWritePaths="/a \"b\"/5%%\\"|ProtectSystem=full`},
		"a home directory": {Node{Metadata: "/home/disk/m"},
			"RequiresMountsFor=/home/disk/m|" + user + "ReadWritePaths=/home/disk/m|ProtectSystem=full|ProtectHome=no"},
		"a temporary directory": {Node{Metadata: "/var/tmp/m"},
			"RequiresMountsFor=/var/tmp/m|" + user + "ReadWritePaths=/var/tmp/m|ProtectSystem=full|PrivateTmp=no"},
	} {
		if got := strings.Join(settings(c.node.dropIn()), "|"); got != "[Unit]|"+c.want {
			t.Errorf("%s:\n got %s\nwant [Unit]|%s", name, got, c.want)
		}
	}
	if got := settings(Node{Metadata: "/m", Storage: []string{link + "/disk"}}.dropIn()); !slices.Contains(got, "ProtectHome=no") {
		t.Errorf("a link to a home directory: %q", got)
	}
}

func TestFilesRefuseWhatTheServiceCannotUse(t *testing.T) {
	closed := t.TempDir()
	check(t, os.Chmod(closed, 0o600))
	const program, install = "/opt/bucketdb", "install bucketdb /usr/local/bin/"
	node := Node{Metadata: "/srv/m"}
	for _, c := range []struct {
		program string
		node    Node
		want    string
	}{
		{"/root/bucketdb", node, install},
		{"/home/ann/go/bin/bucketdb", node, install},
		{"/tmp/bucketdb", node, install},
		{"/opt/ann's/bucketdb", node, install},
		{"/etc/passwd", node, "has no permission"},
		{"bucketdb", node, "absolute path"},
		{program, Node{Metadata: "m"}, "absolute path"},
		{program, Node{Metadata: "/m", Storage: []string{"/a\nUser=root"}}, "printable"},
		{program, Node{Metadata: "/m", Storage: []string{closed + "/disk/chunks"}}, "chmod o+x " + closed},
		{program, Node{Instance: "../x", Metadata: "/m"}, "cannot name an instance"},
	} {
		_, err := files(nil, c.program, c.node)
		if err == nil || !strings.Contains(cli.Format(err), c.want) {
			t.Errorf("%s, %q: got %v, want %q", c.program, c.node, err, c.want)
		}
	}
}

func TestOnlyAUnitThatWillNotComeUpIsAProblem(t *testing.T) {
	for properties, want := range map[string]string{
		"ActiveState=active SubState=running NRestarts=3 Job=":          "",
		"ActiveState=activating SubState=start NRestarts=0 Job=7":       "",
		"ActiveState=inactive SubState=dead NRestarts=0 Job=7":          "",
		"ActiveState=activating SubState=auto-restart NRestarts=0 Job=": "",
		"ActiveState=activating SubState=auto-restart NRestarts=1 Job=": "keeps restarting",
		"ActiveState=failed SubState=failed NRestarts=5 Job=":           "has failed",
		"ActiveState=inactive SubState=dead NRestarts=0 Job=":           "is not running",
	} {
		if got := problemOf(strings.ReplaceAll(properties, " ", "\n")); got != want {
			t.Errorf("%s: got %q, want %q", properties, got, want)
		}
	}
}

func TestJournalKeepsItsLinesOnTheCommandLine(t *testing.T) {
	got := cli.Format(cli.Advise(withLines(errors.New("it has failed"), "first\nsecond\n"), "Look."))
	if want := "bucketdb: it has failed\nfirst\nsecond\n  Look.\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
