package pipeline

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Times are in seconds. Versioning was enabled at 10, and it is 100 now.
const second, now = int64(time.Second), 100 * int64(time.Second)

var (
	enabled   = settings{versioning: &control.Versioning{Since: 10 * second}}
	suspended = settings{versioning: &control.Versioning{Since: 10 * second, Suspended: true}}
	oneDay    = control.Retention{Mode: object.Compliance, Days: 1}
	locking   = settings{versioning: &control.Versioning{Since: 10 * second, Locks: true, Retain: oneDay}}
	retaining = settings{versioning: &control.Versioning{Since: 10 * second, Locks: true, Retain: oneDay, MountRetention: true}}
	hooked    = settings{webhook: &control.Webhook{}}
	both      = settings{enabled.versioning, hooked.webhook}
)

func bornAt(at int64, changes ...func(*object.Inode)) *object.Inode {
	n := &object.Inode{ID: 7, Type: object.TypeRegular, Nlink: 1, Btime: at * second, Modified: at * second}
	for _, change := range changes {
		change(n)
	}
	return n
}

func twoLinks(n *object.Inode) { n.Nlink = 2 }
func null(n *object.Inode)     { n.Null = true }

func lockedUntil(at int64) func(*object.Inode) {
	return func(n *object.Inode) { n.Retain = &object.Retention{Mode: object.Compliance, Until: at * second} }
}

// only returns a history of one version.
func only(at int64, kind byte) (h history) {
	return h.after(&effects{saved: versions.FormatName(at*second, kind)})
}

// describe writes a suffix as its kind and its second, with a + if it is just after that.
func describe(e effects) string {
	var parts []string
	at := func(ns int64) string { return fmt.Sprint(ns/second) + strings.Repeat("+", int(ns%second)) }
	add := func(when bool, text, suffix string) {
		if born, kind, ok := versions.ParseName(suffix); ok {
			text += " " + string(kind) + at(born)
		}
		if when {
			parts = append(parts, text)
		}
	}
	add(e.saved != "" && !e.copied, "link", e.saved)
	add(e.copied, "copy", e.saved)
	add(e.attrs.Provisional, "provisional", "")
	add(e.attrs.Retain.Holds(now+86399*second, false), "locked", "")
	add(e.marker != "", "marker", e.marker)
	for _, k := range e.superseded {
		add(true, "drop", k.Name)
	}
	if e.birth != nil {
		add(true, "born "+at(e.birth.Btime), "")
		add(e.birth.Null, "null", "")
	}
	add(e.retain.Holds(now+86399*second, false), "retained", "")
	add(e.watched != nil, "watched", "")
	for _, n := range e.events {
		add(n.Event == "", "watched", "")
		add(n.Event != "", n.Event[strings.LastIndex(n.Event, ":")+1:]+" "+n.Key, "")
	}
	return strings.Join(parts, ", ")
}

func TestPlan(t *testing.T) {
	var (
		put      = transition{departure: unlinked, arrival: stored}
		create   = transition{arrival: created}
		unlink   = transition{departure: unlinked}
		s3Delete = transition{departure: unlinked, marks: true}
		leave    = transition{departure: renamed}
		replace  = transition{departure: renamed, displaces: true}
		emigrate = transition{departure: renamed, crosses: true}
		arrive   = transition{departure: unlinked, arrival: moved}
		exchange = transition{departure: exchanged, arrival: moved}
		revise   = transition{departure: rewritten, arrival: revised}
		none     history
	)
	for _, c := range []struct {
		name string
		transition
		in   settings
		has  *object.Inode
		past history
		want string
	}{
		{"no settings", put, settings{}, nil, none, ""},
		{"overwrite", put, enabled, bornAt(50), none, "link v50, born 100"},
		{"clock behind", create, enabled, nil, only(200, 'd'), "born 200+"},
		{"removal", unlink, enabled, bornAt(200), none, "link v200, marker d200+"},
		{"one of two links", unlink, enabled, bornAt(50, twoLinks), none, "copy v50, marker d100"},
		{"ID taken", unlink, enabled, bornAt(50), history{latest: only(60, 'v').latest, namesake: 9}, "link v60+, marker d100"},
		{"linked already", unlink, enabled, bornAt(50), history{latest: only(50, 'v').latest, namesake: 7}, "marker d100"},
		{"linked by a rival", unlink, enabled, bornAt(50), history{latest: only(50, 'v').latest, namesake: 7, overtaken: true}, "link v50+, marker d100"},
		{"second null", unlink, enabled, bornAt(50, null), only(5, 'n'), "link v50, marker d100"},
		{"hidden marker", unlink, enabled, bornAt(50), only(60, 'd'), "link v50, marker d100, drop d60"},

		{"rename", leave, enabled, bornAt(89), none, "copy v89, marker d100"},
		{"prompt rename", leave, enabled, bornAt(90), none, ""},
		{"replacing rename", replace, enabled, bornAt(50), none, ""},
		{"rename with versions", replace, enabled, bornAt(99), only(98, 'v'), "copy v99, marker d100"},
		{"rename from before versioning", replace, enabled, bornAt(5), none, "copy n5, marker d100"},
		{"rename out of the bucket", emigrate, enabled, bornAt(99), none, "copy v99, marker d100"},
		{"exchange", exchange, enabled, bornAt(99), none, "copy v99, born 100"},

		{"suspended put", put, suspended, bornAt(50), only(5, 'n'), "link v50, drop n5, born 100, null"},
		{"suspended create", create, suspended, nil, only(5, 'n'), "born 100, null"},
		{"suspended rename", leave, suspended, bornAt(99), none, "copy v99, marker e100"},
		{"nothing to hide", unlink, suspended, bornAt(50, null), none, ""},
		{"null data stays", unlink, suspended, bornAt(50), only(5, 'n'), "link v50, marker d100"},
		{"S3 replaces null", s3Delete, suspended, bornAt(50), only(5, 'n'), "link v50, marker e100, drop n5"},
		{"one null marker", unlink, suspended, bornAt(50, null), only(40, 'e'), "marker e100, drop e40"},

		{"revision", revise, enabled, bornAt(50), none, "copy v50, provisional, born 100"},
		{"unchanged since", revise, enabled, bornAt(50), history{provisional: bornAt(40)}, "born 100"},
		{"suspended revision", revise, suspended, bornAt(50), none, "copy v50, provisional, born 100, null"},
		{"locked revision", revise, locking, bornAt(50, lockedUntil(200)), none, ""},

		{"default retention", put, locking, bornAt(50), none, "link v50, born 100, retained"},
		{"writable while current", create, retaining, nil, none, "born 100"},
		{"mount retention", unlink, retaining, bornAt(50), none, "copy v50, locked, marker d100"},
		{"retention begins again", revise, retaining, bornAt(50), history{provisional: bornAt(40, lockedUntil(200))}, "locked, born 100"},
		{"retention served", unlink, retaining, bornAt(50, lockedUntil(60)), none, "link v50, marker d100"},
		{"written after that", unlink, retaining, bornAt(70, lockedUntil(60)), none, "copy v70, locked, marker d100"},

		{"put event", put, hooked, nil, none, "watched, Put k"},
		{"debounced create", create, hooked, nil, none, "watched"},
		{"copy event", arrive, hooked, nil, none, "Copy k, watched"},
		{"rmdir event", transition{departure: unlinked, wasDir: true}, both, nil, none, "Delete k/"},
		{"marker event", leave, both, bornAt(50), none, "copy v50, marker d100, DeleteMarkerCreated k"},
		{"temporary event", leave, both, bornAt(99), none, "Delete k"},
	} {
		c.location, c.settings, c.file, c.history, c.incoming = &paths.Location{Key: "k"}, c.in, c.has, c.past, bornAt(60)
		if got := describe(rules{now: now, earliest: now}.plan(&c.transition)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestFileExchangedWithDirectoryIsNotSaved(t *testing.T) {
	leaves := transition{settings: enabled, departure: exchanged, arrival: moved, file: bornAt(50), incoming: &object.Inode{Type: object.TypeDirectory}}
	if got := describe(rules{now: now, earliest: now, movesDirectory: true}.plan(&leaves)); got != "" {
		t.Errorf("the plan is %q, want none", got)
	}
}

func TestFileOfAnySizeIsSavedBeforeAChangeInPlace(t *testing.T) {
	largest := bornAt(20, func(n *object.Inode) { n.Size = object.MaxFileSize })
	e := rules{now: now}.plan(&transition{settings: enabled, departure: rewritten, arrival: revised, file: largest})
	if e.saved == "" || !e.copied {
		t.Errorf("the plan is %q, want a copy", describe(e))
	}
}

func TestVersionFromTheFutureKeepsItsComplianceLock(t *testing.T) {
	v := &control.Versioning{Since: 1, Locks: true, MountRetention: true, Retain: control.Retention{Mode: object.Governance, Days: 1}}
	own := object.Retention{Mode: object.Compliance, Until: now + 1e6*second}
	file := &object.Inode{ID: 7, Type: object.TypeRegular, Nlink: 1, Btime: own.Until + 1, Retain: &own}
	e := rules{now: now, earliest: now}.plan(&transition{settings: settings{versioning: v}, departure: unlinked, arrival: vacated, file: file})
	if got := e.attrs.Retain; got == nil || *got != own {
		t.Errorf("its version gets %+v, want %+v", got, own)
	}
}
