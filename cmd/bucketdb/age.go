package main

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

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
