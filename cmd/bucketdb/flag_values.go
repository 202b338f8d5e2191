package main

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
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
		values[i] = textfile.TrimOddSpaces(typed)
		if isList {
			values[i] = strings.TrimSpace(values[i])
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
	home, _ := env(localfs.HomeVariable)
	if home == "" {
		return "", errors.New(path + ": " + localfs.HomeVariable + " is not set; write the path in full")
	}
	return filepath.Join(home, rest), nil
}

// size is a flag that counts bytes: 4194304, 4M, 4Mi, 4MiB and 4MB are the same. Units are powers
// of 1024. A fraction, as in 1.5G, is rounded down to whole bytes.
type size int64

// Set reads a size, as pflag.Value.
func (s *size) Set(text string) error {
	n, err := configtext.ParseSize(text)
	if err == nil {
		*s = size(n)
	}
	return err
}

// Type is the word in the help text, as pflag.Value.
func (s *size) Type() string { return "SIZE" }

// String writes what Set reads, in the largest unit that is exact.
func (s *size) String() string {
	n := int64(*s)
	for i, unit := range []string{"T", "G", "M", "K"} {
		if shift := uint(40 - 10*i); n != 0 && n%(1<<shift) == 0 {
			return strconv.FormatInt(n>>shift, 10) + unit
		}
	}
	return strconv.FormatInt(n, 10)
}

// age is a flag for a positive duration that may begin with days: 7d, 1d12h, 90m.
type age time.Duration

var ageSyntax = regexp.MustCompile(`^(?:([0-9]{1,5})d)?([0-9.].*)?$`)

// Set implements pflag.Value.
func (a *age) Set(text string) error {
	if m := ageSyntax.FindStringSubmatch(text); m != nil {
		days, _ := strconv.Atoi(m[1]) // 0 if there are none
		if d, err := time.ParseDuration(fmt.Sprintf("%dh%s", 24*days, m[2])); err == nil && d > 0 {
			*a = age(d)
			return nil
		}
	}
	return fmt.Errorf("%q is not a positive duration; write it like 90m, 12h or 7d", text)
}

// Type implements pflag.Value.
func (a *age) Type() string { return "DURATION" }

// String implements pflag.Value.
func (a *age) String() string {
	if *a == 0 {
		return "0"
	}
	return time.Duration(*a).String()
}
