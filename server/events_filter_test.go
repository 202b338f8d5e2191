package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (h *restrictedHolder) put(bucket, key string) {
	h.t.Helper()
	_, err := h.client.Put(h.t.Context(), bucket, key, strings.NewReader(key), api.PutOptions{})
	check(h.t, err)
}

func TestEventsOfSomeBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.put("hers", "moved/first")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		stream, err := h.user.Events(ctx, nil)
		check(t, err)
		defer stream.Close()
		var changed []api.ID
		// namesUntil puts a last key, and returns the names in the events up to its own. One node
		// publishes events in the order of their commits.
		namesUntil := func(last string) (names []string) {
			for h.put("also", last); !slices.Contains(names, last); {
				switch e, err := stream.Next(); {
				case err != nil:
					t.Fatalf("after %q: %v", names, err)
				case e.Kind == api.EventEntry:
					names = append(names, string(e.Name))
				case e.Kind == api.EventInode:
					changed = append(changed, e.Inode)
				}
			}
			return names
		}
		for i, step := range []func(){
			func() { h.put("secret", "hidden-dir/hidden-file") },
			func() {
				_, err := h.client.CreateBucket(ctx, "hidden-bucket", "admin")
				check(t, err)
			},
			func() {
				check(t, h.client.Rename(ctx, h.roots["hers"], "moved", h.roots["secret"], "hidden-name", api.RenameFlags{}))
				h.put("secret", "hidden-name/hidden-second")
			},
			func() {
				h.grant("ana", "hers", "none")
				h.put("hers", "hidden-third")
			},
		} {
			step()
			if names := namesUntil(fmt.Sprint("last", i)); strings.Contains(fmt.Sprint(names), "hidden") {
				t.Errorf("step %d: the user saw %q", i, names)
			}
		}
		changed = nil
		var files []api.ID
		for _, bucket := range []string{"secret", "also"} {
			o, err := h.client.Put(ctx, bucket, "changed", strings.NewReader(""), api.PutOptions{})
			check(t, err)
			_, err = h.client.SetAttr(ctx, object.InodeID(o.Inode), api.SetAttr{Mode: new(uint32(0o600))})
			check(t, err)
			files = append(files, o.Inode)
		}
		if namesUntil("end"); !slices.Equal(changed, files[1:]) {
			t.Errorf("the user saw changes of the inodes %v, want %v", changed, files[1:])
		}
		if _, err := h.user.Events(ctx, map[object.PartitionID]uint64{1: 1}); !object.IsKind(err, object.KindPermission) {
			t.Errorf("asking for past events: %v", err)
		}
	})
}

func TestRestrictedMountDropsChangedNames(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	h := newRestrictedHolder(t)
	dir := h.mountHers(time.Hour)
	// The first attempts may precede the mount's stream.
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		h.seq++
		name := fmt.Sprint(h.seq)
		h.put("hers", name)
		_, err := os.Stat(filepath.Join(dir, name))
		check(t, err)
		check(t, h.client.Delete(t.Context(), "hers", name, api.Conditions{}))
		return harness.Poll(t.Context(), 3*time.Second, func() error {
			if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("the kernel still has the deleted name: %v", err)
			}
			return nil
		})
	}))
}
