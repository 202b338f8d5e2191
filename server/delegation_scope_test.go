package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// restrictedHolder holds delegations for a user who may read two of three buckets.
type restrictedHolder struct {
	*fixture
	user   *api.Client
	roots  map[string]object.InodeID
	seq    uint64
	holder api.Holder
}

func newRestrictedHolder(t *testing.T) *restrictedHolder {
	h := &restrictedHolder{fixture: newFixture(t, Options{RequireAuth: true}), roots: map[string]object.InodeID{}}
	h.holder.ID = strings.Repeat("7", 32)
	ana := h.fixture.user("ana")
	for bucket, role := range map[string]string{"hers": "read", "also": "read", "secret": "none"} {
		b, err := h.client.CreateBucket(t.Context(), bucket, "admin")
		check(t, err)
		h.roots[bucket] = object.InodeID(b.Root)
		h.grant("ana", bucket, role)
	}
	h.user = clientAt(t, h.addr, api.ClientOptions{Authorize: ana.Authorize()})
	return h
}

// acquire asks for a directory until it is delegated.
func (h *restrictedHolder) acquire(dir object.InodeID) (page *api.DelegatedPage) {
	h.t.Helper()
	check(h.t, harness.Poll(h.t.Context(), time.Minute, func() (err error) {
		h.seq++
		if page, err = h.user.Delegate(api.WithHolder(h.t.Context(), &h.holder), dir, h.seq, "", 100); err == nil && page.Grant == nil {
			err = fmt.Errorf("directory %s is not delegated", dir)
		}
		return err
	}))
	return page
}

func (h *restrictedHolder) renews(g *api.Delegation) bool {
	h.t.Helper()
	h.seq++
	resp, err := h.user.RenewDelegations(api.WithHolder(h.t.Context(), &h.holder), h.roots["hers"],
		api.DelegationRenewal{Node: g.Node, Epoch: g.Epoch, Seq: h.seq})
	check(h.t, err)
	return !resp.Ended && len(resp.Recalls) == 0
}

func TestDelegationEndsWithTheUsersAccess(t *testing.T) {
	t.Parallel()
	for name, revoke := range map[string]func(h *restrictedHolder){
		"the grant is removed": func(h *restrictedHolder) { h.grant("ana", "hers", "none") },
		"an ancestor moves to another bucket": func(h *restrictedHolder) {
			check(h.t, h.client.Rename(h.t.Context(), h.roots["hers"], "a", h.roots["secret"], "a", api.RenameFlags{}))
		},
		"a policy denies something": func(h *restrictedHolder) {
			const deny = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::hers/a/*"}]}`
			check(h.t, h.client.SetXattr(h.t.Context(), h.roots["hers"], policy.Attribute, []byte(deny), false, false))
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				h := newRestrictedHolder(t)
				_, err := h.client.Put(t.Context(), "hers", "a/b/file", strings.NewReader("text"), api.PutOptions{})
				check(t, err)
				dir, err := h.client.Resolve(t.Context(), "hers", "a/b")
				check(t, err)
				grant := h.acquire(dir.ID).Grant
				if other := h.acquire(h.roots["also"]).Grant; other.Epoch != grant.Epoch || !h.renews(grant) {
					t.Fatal("the delegations ended while the user had access")
				}
				revoke(h)
				check(t, harness.Poll(t.Context(), time.Minute, func() error {
					if h.renews(grant) {
						return fmt.Errorf("the delegation is still renewed")
					}
					return nil
				}))
				if page, err := h.user.Delegate(api.WithHolder(t.Context(), &h.holder), dir.ID, h.seq+1, "", 100); err == nil {
					t.Errorf("the user still lists the directory: %+v", page)
				}
				h.holder.ID = strings.Repeat("9", 32) // the first has not acknowledged its recalls
				if !h.renews(h.acquire(h.roots["also"]).Grant) {
					t.Error("the user gets no lasting delegation in the other bucket")
				}
			})
		})
	}
}

func TestDelegationOutlivesChangesInOtherBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h, ctx := newRestrictedHolder(t), t.Context()
		h.put("secret", "a/file")
		grant := h.acquire(h.roots["hers"]).Grant
		check(t, h.client.Rename(ctx, h.roots["secret"], "a", h.roots["secret"], "b", api.RenameFlags{}))
		check(t, h.client.Rename(ctx, h.roots["secret"], "b", h.roots["also"], "b", api.RenameFlags{}))
		_, quota := h.client.SetQuota(ctx, "secret", api.Quota{Bytes: 1 << 20})
		_, versioning := h.client.SetVersioning(ctx, "secret", true)
		_, snapshot := h.client.CreateSnapshot(ctx, "secret", "first")
		if check(t, errors.Join(quota, versioning, snapshot)); !h.renews(grant) {
			t.Error("the delegation has ended")
		}
	})
}

func TestDelegatedPageHidesInternalAttributes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		o, err := h.client.Put(t.Context(), "hers", "file", strings.NewReader("text"), api.PutOptions{})
		check(t, err)
		for _, ino := range []object.InodeID{h.roots["hers"], object.InodeID(o.Inode)} {
			for _, name := range []string{"trusted.bucketdb.private", "user.shown"} {
				check(t, h.client.SetXattr(t.Context(), ino, name, []byte("x"), false, false))
			}
		}
		page := h.acquire(h.roots["hers"])
		for _, n := range []*object.Inode{page.Dir.Inode(), page.Entries[0].Attr.Inode()} {
			if len(n.Xattrs) != 1 || n.Xattrs["user.shown"] == nil || n.Meta != nil {
				t.Errorf("the page shows attributes %q and metadata %q", n.Xattrs, n.Meta)
			}
		}
	})
}

func TestRestrictedMountUsesDelegations(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	h := newRestrictedHolder(t)
	put := func(text string) {
		_, err := h.client.Put(t.Context(), "hers", "dir/file", strings.NewReader(text), api.PutOptions{})
		check(t, err)
	}
	text := "version 0"
	put(text)
	dir := h.mountHers(0)
	reads := func(want string) error {
		if _, err := os.ReadDir(filepath.Join(dir, "dir")); err != nil {
			return err
		}
		got, err := os.ReadFile(filepath.Join(dir, "dir", "file"))
		if err == nil && string(got) != want {
			err = fmt.Errorf("the file has %q, want %q", got, want)
		}
		return err
	}
	// While a slow entry is in flight, the node may grant the bucket's root but not the directory.
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		if err := reads(text); err != nil {
			return err
		}
		h.seq++
		text = fmt.Sprint("version ", h.seq)
		if put(text); h.node.DelegationStats().Recalls == 0 {
			return fmt.Errorf("the PUT recalled nothing")
		}
		return nil
	}))
	check(t, harness.Poll(t.Context(), time.Minute, func() error { return reads(text) }))
}

// Ending a claim recalls its directory, so a user must not be able to name another's.
func TestUnclaimIgnoresForbiddenDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "also", "write")
		other := api.WithHolder(t.Context(), &api.Holder{ID: strings.Repeat("8", 32)})
		for _, bucket := range []string{"secret", "hers", "also"} {
			check(t, harness.Poll(t.Context(), time.Minute, func() error {
				h.seq++
				page, err := h.client.Delegate(other, h.roots[bucket], h.seq, "", 1)
				if err == nil && page.Grant == nil {
					err = fmt.Errorf("bucket %s is not delegated", bucket)
				}
				return err
			}))
			before := h.node.DelegationStats().Recalls
			claims := []api.DirectoryClaim{{Dir: api.ID(h.roots[bucket]), Index: 1}}
			check(t, h.user.Unclaim(api.WithHolder(t.Context(), &h.holder), claims))
			if recalled := h.node.DelegationStats().Recalls > before; recalled != (bucket == "also") {
				t.Errorf("bucket %s: recalled is %v", bucket, recalled)
			}
		}
	})
}

// mountHers mounts the bucket "hers" for the restricted user.
func (h *restrictedHolder) mountHers(ttl time.Duration) (dir string) {
	dir = h.t.TempDir()
	m, err := fs.Mount(h.t.Context(), fs.Options{Backend: fs.NewBackend(h.user), Bucket: "hers", Dir: dir, CacheTTL: ttl})
	check(h.t, err)
	h.t.Cleanup(func() { check(h.t, m.Unmount()) })
	return dir
}

func TestHolderSecretIsWorthlessToAnotherUser(t *testing.T) {
	t.Parallel()
	h := newRestrictedHolder(t)
	ben := clientAt(t, h.addr, api.ClientOptions{Authorize: h.fixture.user("ben").Authorize()})
	h.grant("ben", "hers", "write")
	root, stolen := h.roots["hers"], api.WithHolder(t.Context(), &h.holder)
	g := h.acquire(root).Grant
	_, _ = ben.RenewDelegations(stolen, root, api.DelegationRenewal{Node: g.Node, Epoch: g.Epoch, Seq: h.seq + 1, End: true}) // it may be refused
	if !h.renews(g) {
		t.Fatal("another user has ended the holder's delegations")
	}

	created := make(chan error, 1)
	go func() {
		_, _, err := ben.Create(stolen, root, "new", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
		created <- err
	}()
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		if h.renews(g) && len(created) == 0 {
			return fmt.Errorf("the directory is not recalled")
		}
		return nil
	}))
	if h.renews(g) {
		t.Error("another user's change has passed for the holder's own")
	}
	_, err := h.user.RenewDelegations(stolen, root, api.DelegationRenewal{Node: g.Node, Epoch: g.Epoch, Seq: h.seq + 1, End: true})
	check(t, err)
	check(t, <-created)
}

func TestRestrictedUsersRemovalIsReplayedAfterItsDirectoryIsGone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		root := h.roots["hers"]
		for name, remove := range map[string]func(context.Context, object.InodeID) error{
			"unlink": func(ctx context.Context, dir object.InodeID) error { return h.user.Unlink(ctx, dir, "f") },
			"unlink and stat": func(ctx context.Context, dir object.InodeID) error {
				_, err := h.user.Remove(ctx, dir, "f")
				return err
			},
			"rename": func(ctx context.Context, dir object.InodeID) error {
				return h.user.Rename(ctx, dir, "f", root, "f", api.RenameFlags{})
			},
		} {
			dir, _, err := h.user.Create(t.Context(), root, "dir", api.NewNode{Type: api.Type(object.TypeDirectory)})
			check(t, err)
			_, _, err = h.user.Create(t.Context(), dir.ID, "f", api.NewNode{Type: api.Type(object.TypeRegular)})
			check(t, err)
			ctx, token := h.user.Keep(t.Context())
			check(t, errors.Join(remove(ctx, dir.ID), h.user.Rmdir(t.Context(), root, "dir")))
			if err := remove(ctx, dir.ID); err != nil {
				t.Errorf("the retry of %s: %v", name, err)
			}
			token.Done()
			ctx, token = h.user.Keep(t.Context())
			for range 2 {
				if err := remove(ctx, h.roots["secret"]); !object.IsKind(err, object.KindStale) {
					t.Errorf("%s in another bucket: %v", name, err)
				}
			}
			token.Done()
		}
	})
}
