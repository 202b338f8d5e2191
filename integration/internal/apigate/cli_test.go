package apigate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/constant"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCommandLineIsKept(t *testing.T) {
	t.Parallel()
	cli := must(t, readDescription).CommandLine
	if len(cli.Commands) < 40 || len(cli.ConfigKeys) < 40 {
		t.Fatalf("the reference has only %d commands and %d config keys", len(cli.Commands), len(cli.ConfigKeys))
	}
	cli.names().require(t, "mirror promote", "remote add --credentials-file", "login", "sync --max-delete", "mount --notify")
	report(t, newProber(t).breaks(cli))
}

func TestEnvironmentVariablesAreKept(t *testing.T) {
	t.Parallel()
	must(t, readDescription).Source.Variables.require(t, "environment variable BUCKETDB_ROOT_USER")
	report(t, must(t, sources).environment)
}

func TestCommandLineGateReportsBreaks(t *testing.T) {
	t.Parallel()
	breaks := newProber(t).breaks(commandLine{
		Commands: []command{
			{Path: []string{"gone"}},
			{Path: []string{"cluster", "gone"}},
			{Path: []string{"umount"}, Aliases: []string{"unmount", "eject"}},
			{Path: []string{"mount"}, Flags: []flag{{Name: "hard", Shorthand: "Z", Type: "bool"}}},
			{Path: []string{"cluster", "status"}, Flags: []flag{
				{Name: "gone", Type: "int"}, {Name: "json", Type: "string"}, {Name: "log-level", Type: "bool"}}},
		},
		ConfigKeys:   []string{"api", "gone"},
		MountOptions: []string{"ro", "gone"},
	})
	expectBreaks(t, breaks, `"bucketdb gone" is missing`, `"bucketdb cluster gone" is missing`, `"bucketdb eject" is missing`,
		"flag -Z", "flag --gone (int)", "flag --json (string)", "flag --log-level (bool)", "config key gone", "mount option gone")
}

// commandLine is what testdata/describe_cli.go prints.
type commandLine struct {
	Commands     []command
	ConfigKeys   []string
	MountOptions []string // those that are not named after a flag
}

type command struct {
	Path, Aliases []string
	Flags         []flag // including inherited ones
}

type flag struct{ Name, Shorthand, Type string }

// names spells each command, alone and with each of its flags.
func (cli commandLine) names() names {
	all := names{}
	for _, c := range cli.Commands {
		path := strings.Join(c.Path, " ")
		all[path] = true
		for _, f := range c.Flags {
			all[path+" --"+f.Name] = true
		}
	}
	return all
}

// releasedCLI reads the release's command tree, including hidden commands and flags.
func releasedCLI(t *testing.T, source string) (cli commandLine) {
	describe, err := filepath.Abs("testdata/describe_cli.go")
	check(t, err)
	overlay := writeJSON(t, map[string]any{"Replace": map[string]string{filepath.Join(source, "cmd/bucketdb/describe_cli.go"): describe}})
	cmd := exec.CommandContext(t.Context(), "go", "run", "-trimpath", "-ldflags=-s -w", "-overlay", overlay, "./cmd/bucketdb")
	cmd.Dir, cmd.Stderr = source, t.Output()
	check(t, json.Unmarshal(must(t, cmd.Output), &cli))
	return cli
}

func writeJSON(t *testing.T, v any) (path string) {
	raw, err := json.Marshal(v)
	check(t, err)
	path = filepath.Join(t.TempDir(), "file.json")
	check(t, os.WriteFile(path, raw, 0o600))
	return path
}

// prober asks the current binary to parse command lines. It tests behaviour and not the help text,
// so a flag that became hidden or deprecated passes for as long as it is accepted.
type prober struct {
	t      *testing.T
	binary string
	helps  map[string]string // by command path
}

func newProber(t *testing.T) *prober {
	return &prober{t: t, binary: must(t, currentBinary), helps: map[string]string{}}
}

// probe is a promise, and the arguments that exercise it.
type probe struct {
	name string
	args []string
}

func (p *prober) breaks(cli commandLine) (breaks []string) {
	for _, c := range cli.Commands {
		var probes []probe
		for _, f := range c.Flags {
			probes = append(probes, p.flagProbes(c, f)...)
		}
		if slices.Equal(c.Path, []string{"mount"}) {
			for _, option := range cli.MountOptions {
				probes = append(probes, probe{"mount option " + option, []string{"-o", option}})
			}
		}
		breaks = append(breaks, p.commandBreaks(c.Path, probes)...)
		for _, alias := range c.Aliases {
			breaks = append(breaks, p.commandBreaks(append(slices.Clone(c.Path[:len(c.Path)-1]), alias), probes)...)
		}
	}
	return append(breaks, p.configBreaks(cli.ConfigKeys)...)
}

// flagProbes returns every spelling of a flag, each with values that only its type accepts in full.
func (p *prober) flagProbes(c command, f flag) []probe {
	values, ok := map[string][]string{
		"bool": {"false"}, "string": {"any text"}, "stringSlice": {"a,b"}, "stringArray": {`a,"b`},
		"int": {"-2147483649"}, "int32": {"-2147483648"}, "int64": {"-2147483649"},
		"duration": {"1m30s"}, "SIZE": {"4096", "4MiB"}, "OPTIONS": {"ro"},
		"DURATION": {"1m30s", "7d"}, "PATTERN": {"*.tmp"}, "N": {"0", "2147483648"},
		"PERIOD": {"30d"}, "LIMIT": {"unlimited", "inherit"}, "LIMITS": {"buckets=5,quota=10G,public=no"},
	}[f.Type]
	if !ok {
		p.t.Fatalf("no sample value for --%s of type %s", f.Name, f.Type)
	}
	if f.Name == "keep-within" && f.Type == "DURATION" { // which takes no minutes
		values = []string{"36h", "7d"}
	}
	spellings := []string{"--" + f.Name}
	if f.Shorthand != "" {
		spellings = append(spellings, "-"+f.Shorthand)
	}
	if slices.Equal(c.Path, []string{"server"}) || slices.Equal(c.Path, []string{"mount"}) {
		spellings = append(spellings, "-"+f.Name)
	}
	var probes []probe
	for _, spelling := range spellings {
		var args []string
		for _, v := range values {
			args = append(args, spelling+"="+v)
		}
		if f.Type == "bool" { // if it now needs a value, it takes --config, and the last argument is an unknown flag
			args = append(args, spelling, "--config", "--the-flag-now-needs-a-value")
		}
		probes = append(probes, probe{fmt.Sprintf("flag %s (%s)", spelling, f.Type), args})
	}
	if slices.Equal(c.Path, []string{"mount"}) && f.Type != "OPTIONS" {
		option := strings.ReplaceAll(f.Name, "-", "_")
		value, _, _ := strings.Cut(values[0], ",")
		probes = append(probes, probe{"mount option " + option, []string{"-o", option + "=" + value}})
	}
	return probes
}

// commandBreaks tries all probes in one run, and one by one only if that fails.
func (p *prober) commandBreaks(path []string, probes []probe) (breaks []string) {
	name := strings.Join(append([]string{"bucketdb"}, path...), " ")
	help, err := p.parse(path, probes...)
	if err != nil {
		help = p.help(path)
	}
	// For an unknown command, cobra fails or prints the help of the parent.
	if help == "" || len(path) > 0 && help == p.help(path[:len(path)-1]) {
		return []string{fmt.Sprintf("command %q is missing", name)}
	}
	if err == nil {
		return nil
	}
	for _, one := range probes {
		if _, err := p.parse(path, one); err != nil {
			breaks = append(breaks, fmt.Sprintf("%q rejects %s: %v", name, one.name, err))
		}
	}
	if breaks == nil {
		return []string{fmt.Sprintf("%q rejects its flags in combination: %v", name, err)}
	}
	return breaks
}

// help returns a command's help text, or "" if the binary rejects the command.
func (p *prober) help(path []string) string {
	key := strings.Join(path, " ")
	if _, ok := p.helps[key]; !ok {
		p.helps[key], _ = p.parse(path)
	}
	return p.helps[key]
}

// parse has a command parse the arguments and return its help text. --help keeps it from running.
func (p *prober) parse(path []string, probes ...probe) (string, error) {
	args := append(slices.Clone(path), "--help")
	for _, one := range probes {
		args = append(args, one.args...)
	}
	return run(p.t.Context(), p.binary, args...)
}

// configBreaks gives the keys to "bucketdb version", which validates the file and has no side effect.
func (p *prober) configBreaks(keys []string) (breaks []string) {
	settings := map[string]string{}
	for _, key := range keys {
		settings[key] = "text"
	}
	_, err := run(p.t.Context(), p.binary, "version", "--config", writeJSON(p.t, settings))
	switch {
	case err == nil:
		return nil
	case len(keys) == 1:
		reason, _, _ := strings.Cut(err.Error(), ";") // a list of all keys follows
		return []string{fmt.Sprintf("config key %s is rejected: %s", keys[0], reason)}
	}
	return append(p.configBreaks(keys[:len(keys)/2]), p.configBreaks(keys[len(keys)/2:])...)
}

// run returns the standard output of a command without environment, or the first line of its error output.
func run(ctx context.Context, binary string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env = []string{}
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		line, _, _ := strings.Cut(string(exit.Stderr), "\n")
		return "", errors.New(line)
	}
	return string(out), err
}

var variableName = regexp.MustCompile(`^(BUCKETDB|AWS|XDG)_[A-Z_]*[A-Z]$`)

// environmentVariables returns the variables that the code names in constant expressions. The others
// are derived from flag names; scrapeNode relies on that rule.
func environmentVariables(m *module) names {
	found := names{}
	for _, p := range m.product() {
		for _, tv := range p.TypesInfo.Types {
			if tv.Value == nil || tv.Value.Kind() != constant.String {
				continue
			}
			if s := constant.StringVal(tv.Value); variableName.MatchString(s) && !strings.Contains(s, "_INTERNAL_") {
				found["environment variable "+s] = true
			}
		}
	}
	return found
}
