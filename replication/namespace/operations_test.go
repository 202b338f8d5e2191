package namespace

import (
	"reflect"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// eachField returns a U for each of its fields, with only that one set.
func eachField[U any]() map[string]*U {
	all := map[string]*U{}
	for field := range reflect.TypeFor[U]().Fields() {
		u := new(U)
		switch v := reflect.ValueOf(u).Elem().FieldByIndex(field.Index); {
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(field.Type.Elem()))
		case v.Kind() == reflect.Slice:
			v.Set(reflect.MakeSlice(field.Type, 1, 1))
		case v.CanUint():
			v.SetUint(1)
		}
		all[field.Name] = u
	}
	return all
}

// expectOneRow checks that each field of a U is either named as a header, or has one row.
func expectOneRow[U, R any](t *testing.T, rows []R, isSet func(R, *U) bool, headers ...string) {
	t.Helper()
	for name, u := range eachField[U]() {
		found := slices.DeleteFunc(slices.Clone(rows), func(r R) bool { return !isSet(r, u) })
		if want := valueIf(!slices.Contains(headers, name), 1); len(found) != want {
			t.Errorf("%T.%s has %d rows in operations.go, want %d", *u, name, len(found), want)
		}
	}
}

func hasField[U any](r row[U], u *U) bool { return r.isSet(u) }

func TestEveryOperationHasOneRow(t *testing.T) {
	expectOneRow(t, commandOps.rows, hasField, "Now", "Epoch", "Token", "Named", "Counts", "Notices", "Protocol", "Holder", "Writer",
		"Seen", "Within", "PathEpoch", "Generation", "Spend", "Retained", "QueuesPlaintext", "ChecksLinks", "Linked", "Auxiliary", "Doubt", "Call",
		"Mount", "Flush")
	expectOneRow(t, decisionOps.rows, hasField, "Tx", "Mark", "In", "Holder", "Mount")
	expectOneRow(t, stepOps.rows, hasField, "Named", "At", "Seen", "Displaced", "Reborn", "Notices", "Host", "Versions", "Call")
	expectOneRow(t, participantOps, func(r participantRow, h *Half) bool { return r.isSet(h) }, "Step", "Call")
}

// An operation of a later release decodes as none at all.
func TestUnknownOperationIsRefused(t *testing.T) {
	var s state
	for name, r := range map[string]*Result{
		"command": commandOps.apply(&s, &Command{}), "decision": decisionOps.apply(&s, &Decide{}),
		"step": stepOps.apply(&s, &Step{}), "participant": new(Half).row().prepare(&s, &Half{}, nil),
	} {
		if !object.IsKind(r.Err(), object.KindVersion) {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}

func TestTraitsOfNestedOperations(t *testing.T) {
	prepare := func(halves ...Half) *Command { return &Command{Prepare: &Prepare{Halves: halves}} }
	batch := &Batch{Steps: []Step{{Unlink: &Unlink{}}, {Fill: &Splice{}}}}
	for name, test := range map[string]struct {
		command *Command
		want    trait
	}{
		"batch":             {&Command{Batch: batch}, notifying | unlinking | growing},
		"deciding batch":    {&Command{Decide: &Decide{Batch: batch}}, notifying | unlinking | growing},
		"relabeling":        {prepare(Half{Recount: &Recount{}}), passesFence},
		"move to a bucket":  {prepare(Half{Recount: &Recount{}}, Half{Moving: &Moving{}}), ordinary},
		"move and whiteout": {prepare(Half{Moving: &Moving{Whiteout: &object.Inode{}}}), growing},
	} {
		if got := commandOps.traits(test.command); got != test.want {
			t.Errorf("%s: got %08b, want %08b", name, got, test.want)
		}
	}
}

func TestGuardsCheckWhatAnOperationDependsOn(t *testing.T) {
	const ino = 7
	for command, want := range map[*Command]guard{
		{Put: &Put{Dir: ino}}:         freezeGuard | tenantGuard | fenceGuard,
		{Tmpfile: &Tmpfile{Dir: ino}}: tenantGuard | fenceGuard,
		{Draft: &Draft{Inode: ino}}:   fenceGuard,
		{Rewrite: &Rewrite{Dir: ino}}: freezeGuard,
		{Lock: &Lock{Inode: ino}}:     0,
	} {
		for _, g := range []guard{freezeGuard, tenantGuard, fenceGuard} {
			if got := command.guarded(g); slices.Contains(got, ino) != (want&g != 0) {
				t.Errorf("%+v: guard %d checks %v", command, g, got)
			}
		}
	}
}
