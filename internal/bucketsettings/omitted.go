package bucketsettings

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// A request replaces a setting as a whole, so a file that names one part of it would remove the others.
// This file has the keep column of the rows, which prevents that.
//
// A named part, such as the file limit of a quota, is copied from the old value. An entry of a list is
// not: the file may have it in another form, and the old rule beside its edited version would delete or
// admit more than the author of the file expects. So a list that loses anything is an error.

// KeepFields gives a struct the fields that it lacks and the old one has, and returns their names in JSON.
// A zero value counts as omitted. It fails if a list of strings lacks some of its old entries.
func KeepFields[T any](old T, wanted *T) (kept []string, err error) {
	to := reflect.ValueOf(wanted).Elem()
	for field, was := range reflect.ValueOf(old).Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		next := to.FieldByIndex(field.Index)
		switch {
		case isEmpty(was.Interface()):
		case isEmpty(next.Interface()):
			next.Set(was)
			kept = append(kept, name)
		default:
			if list, isList := reflect.TypeAssert[[]string](was); isList {
				if _, lacks := keepEntries(list, new(next.Interface().([]string))); lacks != nil {
					err = errors.Join(err, fmt.Errorf("%s: %w", name, lacks))
				}
			}
		}
	}
	return kept, err
}

func keepBlock(old *Block, wanted **Block) ([]string, error) {
	*wanted = new(**wanted)
	return KeepFields(*old, *wanted)
}

// keepRetention keeps a default retention as a whole, since its days and its years exclude each other.
func keepRetention(old *api.ObjectLock, wanted **api.ObjectLock) ([]string, error) {
	if old.Mode == "" || (*wanted).Mode != "" {
		return nil, nil
	}
	*wanted = old
	return []string{"default retention"}, nil
}

func keepTags(old map[string]string, wanted *map[string]string) (kept []string, _ error) {
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if _, given := (*wanted)[name]; !given {
			kept = append(kept, configtext.Quoted(name))
		}
	}
	merged := maps.Clone(old)
	maps.Copy(merged, *wanted)
	*wanted = merged
	return kept, nil
}

// keepWebhook passes no secret on to another address unless the file asks for that.
func keepWebhook(old api.Webhook, wanted *api.Webhook) ([]string, error) {
	omitsSecret := old.Authorization != "" && wanted.Authorization == "" || old.Secret != "" && wanted.Secret == ""
	if omitsSecret && wanted.URL != old.URL {
		return nil, fmt.Errorf("the file has another url, and lacks the authorization or the secret, for which %s can stand", configtext.Hidden)
	}
	return KeepFields(old, wanted)
}

func keepEntries[E comparable](old []E, wanted *[]E) ([]string, error) {
	return nil, errLacks(unmatched(old, *wanted, func(a, b E) bool { return a == b }))
}

func keepCORS(old []cors.Rule, wanted *[]cors.Rule) ([]string, error) {
	return nil, errLacks(unmatched(old, *wanted, func(a, b cors.Rule) bool { return hasParts(treeOf(a), treeOf(b), false) }))
}

// keepStatements lets a statement grow. To replace one of its values removes an action, a user or a resource.
func keepStatements(old string, wanted *string) ([]string, error) {
	return nil, errLacks(unmatched(splitPolicy(old).Statement, splitPolicy(*wanted).Statement, func(a, b json.RawMessage) bool {
		was := treeOf(a)
		delete(was, "Sid")
		return hasParts(was, treeOf(b), true)
	}))
}

// keepRules requires a successor of its own for each lifecycle rule, with a value for each of its parts.
// That is the same rule, or else the one with its ID, or else one with its filter. It inherits the ID.
func keepRules(old api.LifecycleRules, wanted *api.LifecycleRules) ([]string, error) {
	lost, rules, taken := slices.Clone(old), slices.Clone(*wanted), map[int]bool{}
	for _, succeeds := range []func(was, next api.LifecycleRule) bool{
		func(was, next api.LifecycleRule) bool { return equal(withoutID(was), withoutID(next)) },
		func(was, next api.LifecycleRule) bool { return was.ID != "" && was.ID == next.ID },
		func(was, next api.LifecycleRule) bool { return equal(filterOf(was), filterOf(next)) },
	} {
		lost = slices.DeleteFunc(lost, func(was api.LifecycleRule) bool {
			for i, next := range rules {
				if taken[i] || !succeeds(was, next) || !hasParts(treeOf(withoutID(was)), treeOf(next), false) {
					continue
				}
				if next.ID == "" && !slices.ContainsFunc(rules, func(r api.LifecycleRule) bool { return r.ID == was.ID }) {
					rules[i].ID = was.ID
				}
				taken[i] = true
				return true
			}
			return false
		})
	}
	*wanted = rules
	return nil, errLacks(lost)
}

func withoutID(r api.LifecycleRule) api.LifecycleRule {
	r.ID = ""
	return r
}

func filterOf(r api.LifecycleRule) api.LifecycleRule {
	return api.LifecycleRule{Prefix: r.Prefix, Tags: r.Tags, Above: r.Above, Below: r.Below}
}

// unmatched returns the old entries that no wanted one matches.
func unmatched[E any](old, wanted []E, matches func(old, wanted E) bool) []E {
	return slices.DeleteFunc(slices.Clone(old), func(a E) bool {
		return slices.ContainsFunc(wanted, func(b E) bool { return matches(a, b) })
	})
}

// errLacks returns nil if no entry is lost.
func errLacks[E any](lost []E) error {
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("the file lacks all or part of %s", configtext.Show(lost))
}

// treeOf returns the fields of a value's JSON, or nil if that is no object.
func treeOf(value any) (fields map[string]any) {
	raw, _ := json.Marshal(value) // all types of a Bucket can be encoded
	_ = json.Unmarshal(raw, &fields)
	return fields
}

// hasParts reports whether a decoded JSON value has each field and each list entry of an old one. A single
// value may differ, except with asLists, where it counts as a list of one.
func hasParts(old, next any, asLists bool) bool {
	switch old := old.(type) {
	case map[string]any:
		fields, _ := next.(map[string]any)
		for name, value := range old {
			if !hasParts(value, fields[name], asLists) {
				return false
			}
		}
		return true
	case []any:
		entries, isList := next.([]any)
		if !isList {
			entries = []any{next}
		}
		return len(unmatched(old, entries, reflect.DeepEqual)) == 0
	}
	if asLists {
		return hasParts([]any{old}, next, true)
	}
	return old == false || next != nil && next != false
}
