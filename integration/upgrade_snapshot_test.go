package integration

import (
	"os"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has the record kind of snapshots.

// writeSnapshots leaves two snapshots that differ from each other and from the bucket, a deleted one
// between them, and a schedule.
func writeSnapshots(t *testing.T, f recordFixture) {
	take := func(name string) {
		_, err := f.rest.CreateSnapshot(t.Context(), f.bucket, name)
		check(t, err)
	}
	patched := f.content("patched", chunkedSize)
	f.put(t, "dir/patched", patched)
	f.put(t, "dir/deleted", f.content("deleted", 20_000))
	f.put(t, "replaced", f.content("first", inlineSize))
	take("first")
	check(t, f.rest.Delete(t.Context(), f.bucket, "dir/deleted", api.Conditions{}))
	take("dropped")
	f.put(t, "replaced", f.content("second", 20_000))
	take("second")
	patchFile(t, f.path("dir/patched"), patched, 270_000)
	check(t, os.Rename(f.path("dir"), f.path("moved")))
	check(t, f.rest.DeleteSnapshot(t.Context(), f.bucket, "dropped"))
	check(t, f.rest.SetSnapshotSchedule(t.Context(), f.bucket, api.SnapshotSchedule{Weekly: 2}))
}

func verifySnapshots(t *testing.T, f recordFixture) {
	if f.finished { // only the second snapshot is left
		f.put(t, "dir/patched", nil)
		f.restoreSecondSnapshot(t)
		return
	}
	list, err := f.rest.Snapshots(t.Context(), f.bucket, false)
	check(t, err)
	var names []string
	for _, s := range list {
		if !s.Scheduled {
			names = append(names, s.Name)
		}
	}
	wantSame(t, "snapshots", names, []string{"first", "second"})
	schedule, err := f.rest.SnapshotSchedule(t.Context(), f.bucket)
	check(t, err)
	wantSame(t, "schedule", schedule, api.SnapshotSchedule{Weekly: 2})

	original, patched := f.content("patched", chunkedSize), f.content("patched", chunkedSize)
	copy(patched[270_000:], patchText)
	f.wantObject(t, "moved/patched", patched)
	f.put(t, "replaced", nil) // this build preserves what the release's snapshots still share
	for key, content := range map[string][]byte{
		"first/dir/patched": original, "first/dir/deleted": f.content("deleted", 20_000), "first/replaced": f.content("first", inlineSize),
		"second/dir/patched": original, "second/replaced": f.content("second", 20_000),
	} {
		wantFileBytes(t, f.path(api.SnapshotsDir+"/"+key), content)
	}

	check(t, f.rest.DeleteSnapshot(t.Context(), f.bucket, "first"))
	f.restoreSecondSnapshot(t)
}

func (f recordFixture) restoreSecondSnapshot(t *testing.T) {
	t.Helper()
	_, err := f.rest.RestoreSnapshot(t.Context(), f.bucket, "second", api.RestoreOptions{}, nil)
	check(t, err)
	f.wantKeys(t, "dir/patched", "replaced")
	f.wantObject(t, "dir/patched", f.content("patched", chunkedSize))
	f.wantObject(t, "replaced", f.content("second", 20_000))
}
