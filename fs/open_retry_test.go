package fs_test

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// contest has another client create the name "f" just before each create of the mount, and remove it
// before each lookup but the one that follows.
func contest(t *testing.T, cluster nodeClient, attr api.SetAttr) {
	top, other := root(t, cluster), context.WithValue(t.Context(), elsewhere{}, true)
	var created atomic.Bool
	cluster.SetBefore(func(ctx context.Context, op string) (err error) {
		switch {
		case ctx.Value(elsewhere{}) != nil:
		case op == "create":
			created.Store(true)
			_, _ = cluster.Remove(other, top, "f")
			_, err = cluster.SetAttr(other, cluster.PutRaw(top, "f", []byte("theirs")), attr)
		case op == "lookup" && !created.Swap(false):
			_, _ = cluster.Remove(other, top, "f")
		}
		return err
	})
}

func TestCreateOpensANameThatIsTakenTwice(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	contest(t, cluster, api.SetAttr{Mode: new(uint32(0o755)), UID: new(uint32(os.Getuid()))})
	f, err := os.Create(dir + "/f")
	cluster.SetBefore(nil)
	ok(t, err)
	line(t, f, "mine")
	ok(t, f.Close())
	if got := content(t, cluster, "f"); got != "mine" {
		t.Errorf("the file has %q", got)
	}
}

func TestCreateChecksThePermissionsOfANameThatIsTakenTwice(t *testing.T) {
	for name, c := range map[string]struct {
		mode, gid uint32
		want      string
	}{
		"others may write":      {0o606, 0, "mine\n"},
		"the group may write":   {0o660, 65534, "mine\n"},
		"only the owner may":    {0o644, 0, "theirs"},
		"all but the group may": {0o646, 65534, "theirs"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster := sharedMount(t)
			contest(t, cluster, api.SetAttr{Mode: &c.mode, UID: new(uint32(0)), GID: &c.gid})
			out, _ := asNobody("sh", "-c", "echo mine >"+dir+"/f")
			cluster.SetBefore(nil)
			if got := content(t, cluster, "f"); got != c.want || strings.Contains(string(out), "denied") != (got == "theirs") {
				t.Errorf("the file has %q, want %q; the shell says %q", got, c.want, out)
			}
		})
	}
}

// Another client has the name only while the mount tries to create it.
func TestCreateFollowsALinkThatKeepsTakingItsName(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	top, other := root(t, cluster), context.WithValue(t.Context(), elsewhere{}, true)
	cluster.PutRaw(top, "target", []byte("theirs"))
	var created atomic.Bool
	cluster.SetBefore(func(ctx context.Context, op string) (err error) {
		switch {
		case ctx.Value(elsewhere{}) != nil:
		case op == "create":
			created.Store(true)
			var link *object.Inode
			if link, _, err = cluster.Make(other, top, "f", api.NewNode{Type: api.Type(object.TypeSymlink), Target: "target"}); err == nil {
				err = cluster.Hold(other, []object.InodeID{link.ID}) // as a cluster leaves garbage alone for a moment
			}
		case op == "lookup" && !created.Swap(false):
			_, _ = cluster.Remove(other, top, "f")
		}
		return err
	})
	err := os.WriteFile(dir+"/f", []byte("mine"), 0o644)
	cluster.SetBefore(nil)
	if ok(t, err); content(t, cluster, "target") != "mine" {
		t.Errorf("the link's target has %q", content(t, cluster, "target"))
	}
}
