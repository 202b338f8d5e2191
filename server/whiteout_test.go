package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestUserOfOneBucketLeavesAWhiteout(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
		user := clientAt(t, f.addr, api.ClientOptions{Authorize: f.user("ana").Authorize()})
		b, err := f.client.CreateBucket(ctx, "hers", "admin")
		check(t, err)
		f.grant("ana", "hers", "write")
		root := object.InodeID(b.Root)
		o, err := user.Put(ctx, "hers", "from", strings.NewReader("text"), api.PutOptions{})
		check(t, err)

		f.want(400, "POST", fmt.Sprintf("/fs/dirs/%s/whiteout", root),
			fmt.Sprintf(`{"name":"from","new_dir":"%s","new_name":"to","exchange":true}`, root), as(f.root))
		renamed, err := user.RenameAndStat(ctx, object.Spot{Dir: root, Name: "from"}, object.Spot{Dir: root, Name: "to"},
			api.RenameFlags{Whiteout: true, UID: 3, GID: 4})
		if check(t, err); renamed.Attr.Inode().ID != object.InodeID(o.Inode) {
			t.Errorf("the new name leads to %+v", renamed.Attr.Inode())
		}
		w, err := user.Lookup(ctx, root, "from")
		if check(t, err); w.Type != object.TypeCharDevice || w.Rdev != 0 || w.Mode != 0 || w.UID != 3 || w.GID != 4 {
			t.Errorf("the old name leads to %+v", w)
		}
		err = user.Rename(ctx, root, "to", root, "from", api.RenameFlags{Whiteout: true, NoReplace: true})
		if !object.IsKind(err, object.KindExists) {
			t.Errorf("a rename onto the whiteout: %v", err)
		}
	})
}
