package main

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// decimal is an integer flag for which 030 is thirty; pflag would read it as octal.
type decimal struct{ pflag.Value }

var leadingZeros = regexp.MustCompile(`^([+-]?)0+([0-9])`)

func (d decimal) Set(text string) error {
	return d.Value.Set(leadingZeros.ReplaceAllString(text, "$1$2"))
}

// useDecimal wraps the integer flags of c and its subcommands.
func useDecimal(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains([]string{"int", "int32", "int64"}, f.Value.Type()) {
			f.Value = decimal{f.Value}
		}
	})
	for _, sub := range c.Commands() {
		useDecimal(sub)
	}
}

// plainSwitch hides a boolean flag's IsBoolFlag method, which makes pflag print "[=true|false]".
type plainSwitch struct{ pflag.Value }

// hideSwitchValues makes help list switches without a value. It wraps them just before printing,
// because cobra adds flags and commands of its own as it runs.
func hideSwitchValues(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = plainSwitch{f.Value}
			}
		})
		return usage(c)
	})
}

// isPath reports whether a flag names a local file or directory, as its help says.
func isPath(f *pflag.Flag) bool {
	placeholder, _ := pflag.UnquoteUsage(f)
	return placeholder == "FILE" || placeholder == "DIR"
}

// isDirectory reports whether a flag names a local directory.
func isDirectory(f *pflag.Flag) bool {
	placeholder, _ := pflag.UnquoteUsage(f)
	return placeholder == "DIR"
}

func valuesOf(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return slices.Clone(list.GetSlice())
	}
	return []string{f.Value.String()}
}

// splitWords splits items at whitespace. A blank item stays, so that a list of blanks is not taken
// for no list.
func splitWords(items []string) (words []string) {
	for _, item := range items {
		fields := strings.Fields(item)
		if len(fields) == 0 {
			fields = []string{""}
		}
		words = append(words, fields...)
	}
	return words
}

// normaliseValue splits the items of a list at whitespace, but only trims those that are paths. It
// expands ~ in paths, which a shell does not do in a file, after "=" or after a comma.
func normaliseValue(f *pflag.Flag, env lookupEnv) (err error) {
	list, isList := f.Value.(pflag.SliceValue)
	if !isPath(f) {
		if isList {
			return list.Replace(splitWords(list.GetSlice()))
		}
		return nil
	}
	values := valuesOf(f)
	for i, typed := range values {
		if isList {
			values[i] = strings.TrimSpace(typed)
		}
		if values[i], err = expandHome(values[i], env); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		// Earlier releases took the text literally, and may have stored data there.
		if _, err := os.Lstat(typed); err == nil && values[i] != typed {
			return fmt.Errorf("%s: %q means %s, but %q exists too: give the full path of the one you mean", f.Name, typed, values[i], "./"+typed)
		}
	}
	if isList {
		return list.Replace(values)
	}
	return f.Value.Set(values[0])
}

// expandHome replaces a leading ~ or ~USER.
func expandHome(path string, env lookupEnv) (string, error) {
	after, ok := strings.CutPrefix(path, "~")
	if !ok {
		return path, nil
	}
	name, rest, _ := strings.Cut(filepath.ToSlash(after), "/")
	if name != "" {
		u, err := user.Lookup(name)
		if err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
		return filepath.Join(u.HomeDir, rest), nil
	}
	home, _ := env(homeVariable)
	if home == "" {
		return "", errors.New(path + ": " + homeVariable + " is not set; write the path in full")
	}
	return filepath.Join(home, rest), nil
}
