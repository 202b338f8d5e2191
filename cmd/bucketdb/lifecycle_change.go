package main

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file combines a bucket's lifecycle rules with those of a command line.

// addRules appends rules, but not those that the bucket has, so that the command can be repeated.
func addRules(stored, added []api.LifecycleRule) []api.LifecycleRule {
	for _, r := range added {
		exists := slices.ContainsFunc(stored, func(old api.LifecycleRule) bool {
			if r.ID == "" {
				old.ID = ""
			}
			return sameFilter(old, r) && old.ID == r.ID && ruleText(old) == ruleText(r)
		})
		if !exists {
			stored = append(stored, r)
		}
	}
	return stored
}

// updateRules returns the rules that take the place of the stored ones. It fails unless each stored
// rule has a successor with all of its parts: the rule with its ID, or else one with its filter.
func updateRules(stored, wanted []api.LifecycleRule) ([]api.LifecycleRule, error) {
	wanted = slices.Clone(wanted)
	taken := make([]bool, len(wanted))
	take := func(matches func(api.LifecycleRule) bool) int {
		for i, r := range wanted {
			if !taken[i] && matches(r) {
				taken[i] = true
				return i
			}
		}
		return -1
	}
	successors := make([]int, len(stored))
	for i, old := range stored {
		successors[i] = take(func(r api.LifecycleRule) bool { return r.ID != "" && r.ID == old.ID })
	}
	var losses []string
	for i, old := range stored {
		next := successors[i]
		if next < 0 {
			next = take(func(r api.LifecycleRule) bool { return sameFilter(old, r) && keepsParts(old, r) })
		}
		if next < 0 || !keepsParts(old, wanted[next]) {
			losses = append(losses, fmt.Sprintf("%q", ruleText(old)))
		} else if wanted[next].ID == "" {
			wanted[next].ID = old.ID
		}
	}
	if len(losses) > 0 {
		return nil, cli.Advise(fmt.Errorf("that would drop all or part of %s, so nothing was changed: %s", plural(len(losses), "rule"), strings.Join(losses, ", ")),
			"Use --add to add to the bucket's rules, or --replace to replace them all.")
	}
	return wanted, nil
}

// sameFilter reports whether two rules apply to the same objects.
func sameFilter(a, b api.LifecycleRule) bool {
	return a.Prefix == b.Prefix && maps.Equal(a.Tags, b.Tags) && reflect.DeepEqual(a.Above, b.Above) && reflect.DeepEqual(a.Below, b.Below)
}

// keepsParts reports whether next has a value for each part that old has.
func keepsParts(old, next api.LifecycleRule) bool {
	kept := partsOf(next)
	for part, isSet := range partsOf(old) {
		if isSet && !kept[part] {
			return false
		}
	}
	return true
}

// partsOf says which parts of a rule are set. Being off is one, since to drop it starts deletions.
func partsOf(r api.LifecycleRule) map[string]bool {
	parts := map[string]bool{
		"off": r.Off, "prefix": r.Prefix != "", "above": r.Above != nil, "below": r.Below != nil,
		"days": r.Days != 0, "date": !r.Date.IsZero(), "version days": r.VersionDays != 0, "keep versions": r.KeepVersions != 0,
		"markers": r.Markers != nil && *r.Markers, "upload days": r.UploadDays != 0,
	}
	for name := range r.Tags {
		parts["tag "+name] = true
	}
	return parts
}
