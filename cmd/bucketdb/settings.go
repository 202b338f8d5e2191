package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/renew"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/setup"
)

// lookupEnv is os.LookupEnv.
type lookupEnv func(name string) (string, bool)

const envPrefix = "BUCKETDB_"

// envName is the environment variable of a flag: BUCKETDB_LOG_LEVEL for log-level.
func envName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// settle gives each open flag that the command line left out its value. The order is: flag,
// environment, config file, BUCKETDB_DEFAULT_ variable, built-in default. It fails if one of those
// sources has a closed flag.
func settle(cmd *cobra.Command, env lookupEnv) error {
	return settleFlags(cmd, cmd.Flags(), env)
}

func settleFlags(cmd *cobra.Command, set *pflag.FlagSet, env lookupEnv) error {
	root := cmd.Root()
	config := set.Lookup("config") // a flag of the root: it is there
	if err := fromEnv(config, set, env, envName(config.Name)); err != nil {
		return err
	}
	if err := normaliseValue(config, env); err != nil {
		return err
	}
	path := config.Value.String()
	file, err := readConfig(path, flagNames(root))
	if _, named := env(envName(config.Name)); !named && !config.Changed {
		path, file, err = readDefaultConfig(root, set, env)
	}
	if err != nil {
		return err
	}
	var refused []error
	set.VisitAll(func(f *pflag.Flag) {
		switch {
		case err != nil || f.Name == "help" || f == config:
		case f.Changed || isOpen(cmd, f.Name):
			err = settleFlag(f, set, env, file, path)
		default:
			refused = append(refused, refuseClosed(cmd, f.Name, env, file, path))
		}
	})
	return cmp.Or(err, errors.Join(refused...))
}

// refuseClosed fails if the environment or the file has a flag that only the command line may give.
// To ignore it would be as harmful as to obey it, since it may be dry-run.
func refuseClosed(cmd *cobra.Command, flag string, env lookupEnv, file map[string]setting, path string) error {
	rule := fmt.Sprintf("'%s' takes --%s only from the command line", cmd.CommandPath(), flag)
	for _, name := range []string{envName(flag), envName("default-" + flag)} {
		if value, _ := env(name); value != "" {
			return fmt.Errorf("%s is set, but %s: unset the variable, or give the flag", name, rule)
		}
	}
	if s, inFile := file[flag]; inFile && !s.null {
		return fmt.Errorf("%s: line %d: %s is set, but %s: remove the line, or give the flag", path, s.line, flag, rule)
	}
	return nil
}

// readDefaultConfig reads the file that 'bucketdb connect' writes, or returns no settings. That file
// describes one cluster, so it applies only to a client, and not to one that names another cluster,
// which must not get its key.
func readDefaultConfig(root *cobra.Command, set *pflag.FlagSet, env lookupEnv) (path string, _ map[string]setting, _ error) {
	path = userFile(env, "config", setup.ConfigName)
	endpoint := set.Lookup("endpoint")
	if _, err := os.Stat(path); err != nil || endpoint == nil || set.Changed("local") {
		return "", nil, nil
	}
	file, err := readConfig(path, flagNames(root))
	if err == nil {
		err = fromEnv(endpoint, set, env, envName(endpoint.Name))
	}
	if err != nil || endpoint.Changed && !sharesEndpoint(splitWords(valuesOf(endpoint)), file[endpoint.Name].values) {
		return "", nil, err
	}
	if overridesDefaultKey(set, env, file[endpoint.Name].values) {
		delete(file, "credentials-file")
	}
	return path, file, nil
}

// overridesDefaultKey reports whether a command has other credentials than the default file's key, which
// is the last resort. A command without --token-file is one that writes a login to --credentials-file.
func overridesDefaultKey(set *pflag.FlagSet, env lookupEnv, endpoints []string) bool {
	for _, flag := range []string{"access-key", "secret-key", "token-file"} {
		if value, _ := env(envName(flag)); value != "" {
			return true
		}
	}
	login, err := renew.ReadLogin(userFile(env, "config", "login"))
	return set.Lookup("token-file") == nil || set.Changed("token-file") || err == nil && sharesEndpoint(endpoints, login.Endpoints)
}

// withoutDefaultConfig returns an environment in which no file is read unless it is named.
func withoutDefaultConfig(env lookupEnv) lookupEnv {
	return func(name string) (string, bool) {
		value, set := env(name)
		return value, set || name == envName("config")
	}
}

func settleFlag(f *pflag.Flag, set *pflag.FlagSet, env lookupEnv, file map[string]setting, path string) error {
	if err := fromEnv(f, set, env, envName(f.Name)); err != nil {
		return err
	}
	s, inFile := file[f.Name]
	if inFile = inFile && !f.Changed; inFile {
		if err := fromFile(f, set, s); err != nil {
			return fmt.Errorf("%s: line %d: %s: %w", path, s.line, f.Name, err)
		}
		_ = set.SetAnnotation(f.Name, originKey, []string{fmt.Sprintf("%s: line %d: %s", path, s.line, f.Name)}) // the flag exists
	}
	defaultName := envName("default-" + f.Name)
	if err := fromEnv(f, set, env, defaultName); err != nil || !f.Changed {
		return err
	}
	if err := normaliseValue(f, env); err != nil {
		return err
	}
	if !inFile || f.Name != "storage" && f.Name != "metadata" {
		return nil
	}
	// Earlier releases split a text at spaces, not at commas, and their unit and image overrode the
	// file. A node must not start on empty directories because of that.
	overridden, _ := env(defaultName)
	former := []string{overridden}
	if f.Name == "storage" && !s.list {
		former = append(former, strings.Fields(s.values[0])...)
	}
	if i := slices.IndexFunc(former, holdsStore); i >= 0 && !slices.ContainsFunc(valuesOf(f), holdsStore) {
		return fmt.Errorf("%s: %s: the node's data is in %q, not in %q: move it there, or name the directories that contain it", path, f.Name, former[i], valuesOf(f))
	}
	return nil
}

// originKey is the annotation of a flag whose value is from a config file.
const originKey = "origin"

// originOf names the place where a flag was set, for a value that is checked only when it is used.
func originOf(f *pflag.Flag) string {
	if origin := f.Annotations[originKey]; origin != nil {
		return origin[0]
	}
	return "--" + f.Name
}

// holdsStore reports whether a node has kept its chunks or its metadata in dir.
func holdsStore(dir string) bool {
	return dir != "" && slices.ContainsFunc([]string{"quarantine", "STORE.json"}, func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	})
}

func fromEnv(f *pflag.Flag, set *pflag.FlagSet, env lookupEnv, name string) error {
	value, ok := env(name)
	if !ok || value == "" || f.Changed {
		return nil
	}
	if err := setText(f, set, value); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func fromFile(f *pflag.Flag, set *pflag.FlagSet, s setting) error {
	list, takesList := f.Value.(pflag.SliceValue)
	hasVariable := func(v string) bool {
		return strings.HasPrefix(v, "$") || strings.Contains(v, ",$") || strings.Contains(v, "${")
	}
	switch {
	case s.null && s.values[0] == "~" && isDirectory(f):
		return errors.New(`~ alone is null in YAML: write "~" in quotes for the home directory, or remove the line`)
	case s.null:
		return nil
	case s.list && !takesList:
		return errors.New("it takes one value, not a list")
	case isPath(f) && slices.ContainsFunc(s.values, hasVariable):
		return errors.New("variables are not expanded in a config file: write the path in full, or begin it with ~")
	case s.list && (isPath(f) || len(s.values) == 0): // an item is one path, even with a comma in it
		f.Changed = true
		return list.Replace(s.values)
	case s.number && !strings.HasPrefix(f.Value.Type(), "string"):
		return set.Set(f.Name, wholeNumber(s.values[0]))
	}
	for _, v := range s.values {
		if err := setText(f, set, v); err != nil {
			return err
		}
	}
	return nil
}

// setText sets a flag to a text that may have several lines, of which a list flag would read only
// the first.
func setText(f *pflag.Flag, set *pflag.FlagSet, text string) error {
	switch _, takesList := f.Value.(pflag.SliceValue); {
	case takesList && !isPath(f):
		text = strings.Join(strings.Fields(text), " ")
	case takesList && strings.Contains(strings.TrimSpace(text), "\n"):
		return errors.New("it has several lines: separate the items by commas, or write a list in a config file")
	}
	return set.Set(f.Name, text)
}

// flagNames lists the long flags of all commands, in order.
func flagNames(root *cobra.Command) []string {
	var names []string
	add := func(f *pflag.Flag) {
		if f.Name != "help" && f.Name != "config" && f.Name != "version" && !f.Hidden {
			names = append(names, f.Name)
		}
	}
	root.PersistentFlags().VisitAll(add)
	for _, c := range root.Commands() {
		c.Flags().VisitAll(add)
		for _, sub := range c.Commands() {
			sub.Flags().VisitAll(add)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
