package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const assetBackups = "/buckets/assets/backup-snapshots"

func (f *fixture) wantSnapshots(t *testing.T, want ...string) {
	t.Helper()
	list, err := f.client.Snapshots(t.Context(), "assets", false)
	var got []string
	for _, s := range list {
		got = append(got, s.Name)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("the snapshots are %q, want %q: %v", got, want, err)
	}
}

func named(name ...any) string { return fmt.Sprintf(`{"name":%q}`, fmt.Sprint(name...)) }

func TestBackupTakesAndDeletesOnlyItsOwnSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		owner, saver, other, reader := as(f.user("owner")), as(f.user("saver")), as(f.user("other")), as(f.user("reader"))
		f.grant("owner", "assets", "owner")
		f.grant("saver", "*", "read")
		f.grant("other", "*", "read")
		f.grant("reader", "assets", "read")
		f.want(201, "POST", assetSnapshots, named("mine"), owner)
		f.want(403, "POST", assetBackups, named("r"), reader)
		f.want(400, "POST", assetBackups, named("not a name"), saver)
		f.has(f.want(201, "POST", assetBackups, named("theirs"), other), `"backup":true`, `"expires"`)
		for i := range 6 {
			f.want(201, "POST", assetBackups, named("b", i), saver)
		}
		f.wantSnapshots(t, "mine", "theirs", "b2", "b3", "b4", "b5")

		for _, path := range []string{assetBackups + "/mine", assetBackups + "/theirs", assetSnapshots + "/b2", "/buckets/assets"} {
			f.want(403, "DELETE", path, "", saver)
		}
		f.want(403, "POST", assetSnapshots+"/b2/restore", `{}`, saver)
		f.want(204, "DELETE", assetBackups+"/b2", "", saver)
		f.want(204, "DELETE", assetBackups+"/b2", "", saver)
		f.want(204, "DELETE", assetSnapshots+"/b3", "", owner)
		f.want(204, "DELETE", assetSnapshots+"/mine", "", owner)
		f.wantSnapshots(t, "theirs", "b4", "b5")
		f.want(204, "DELETE", "/buckets/assets", "", owner)
	})
}

func TestBackupSnapshotsOfAllUsersAreBounded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		for i := range 5 {
			name := fmt.Sprint("saver", i)
			saver := as(f.user(name))
			f.grant(name, "*", "read")
			if i == 4 {
				f.has(f.want(507, "POST", assetBackups, named("more"), saver), "their limit")
				break
			}
			for j := range 4 {
				f.want(201, "POST", assetBackups, named(name, "-", j), saver)
			}
		}
	})
}

func TestBackupSnapshotGivesWayUnderAQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		if _, err := f.client.SetQuota(t.Context(), "assets", api.Quota{SnapshotBytes: 1000}); err != nil {
			t.Fatal(err)
		}
		replace := func() { f.want(201, "PUT", "/objects/assets/large", strings.Repeat("x", 100_000)) }
		replace()
		f.want(201, "POST", assetBackups, named("first"))
		replace()
		f.want(201, "POST", assetBackups, named("second"))
		f.wantSnapshots(t, "second")
		replace()
		f.want(201, "POST", assetSnapshots, named("owners"))
		f.wantSnapshots(t, "owners")
		replace()

		// The quota refuses no backup, but a user's backups cannot pile up snapshots beyond it.
		for _, name := range []string{"third", "fourth"} {
			f.want(201, "POST", assetBackups, named(name))
			f.wantSnapshots(t, "owners", name)
			replace()
		}
		f.has(f.want(507, "POST", assetSnapshots, named("refused")), "quota")
		f.wantSnapshots(t, "owners", "fourth")
	})
}
