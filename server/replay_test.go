package server

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// changeByID is a change to the file "f" or to its directory. It returns a record, if it has one, and a number.
type changeByID func(ctx context.Context, c *api.Client, dir, file object.InodeID) (*object.Inode, int64, error)

func changesByID() map[string]changeByID {
	type id = object.InodeID
	regular, directory := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o640}, api.NewNode{Type: api.Type(object.TypeDirectory)}
	only := func(n *object.Inode, err error) (*object.Inode, int64, error) { return n, 0, err }
	create := func(node api.NewNode) changeByID {
		return func(ctx context.Context, c *api.Client, dir, _ id) (*object.Inode, int64, error) {
			n, created, err := c.Create(ctx, dir, "new", node)
			if err == nil && !created {
				err = errors.New("it was not created")
			}
			return n, 0, err
		}
	}
	return map[string]changeByID{
		"create": create(regular),
		"mkdir":  create(directory),
		"create with content": func(ctx context.Context, c *api.Client, dir, _ id) (*object.Inode, int64, error) {
			return only(c.CreateWith(ctx, dir, "new", regular, strings.NewReader("x"), api.WriteOptions{Size: 1}))
		},
		"create under a delegation": func(ctx context.Context, c *api.Client, dir, _ id) (*object.Inode, int64, error) {
			ctx = api.WithHolder(ctx, &api.Holder{ID: strings.Repeat("7", 32)})
			out, err := c.CreateDelegated(ctx, dir, "new", api.DelegatedCreate{Node: regular}, []byte("x"))
			if err != nil {
				return nil, 0, err
			}
			return out.Attr.Inode(), 0, nil
		},
		"link": func(ctx context.Context, c *api.Client, dir, file id) (*object.Inode, int64, error) {
			return only(c.Link(ctx, file, dir, "new"))
		},
		"chmod": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			return only(c.SetAttr(ctx, file, api.SetAttr{Mode: new(uint32(0o600))}))
		},
		"setxattr": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			return nil, 0, c.SetXattr(ctx, file, "user.a", []byte("b"), false, false)
		},
		"append": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			return c.Append(ctx, file, strings.NewReader(strings.Repeat("x", 1<<20)), api.WriteOptions{Size: 1 << 20})
		},
		"write ranges": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			n, _, err := c.WriteRanges(ctx, file, []api.Range{{Offset: 1, Length: 1}, {Offset: 3, Length: 1}}, []byte("xy"), api.SetAttr{})
			return n, 0, err
		},
		"punch": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			return only(c.Punch(ctx, file, 1, 2, false))
		},
		"copy": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			return c.CopyRange(ctx, file, 0, file, 10, 3)
		},
		"draft": func(ctx context.Context, c *api.Client, _, file id) (*object.Inode, int64, error) {
			return only(c.Draft(ctx, file))
		},
	}
}

// withFile returns a new directory in a bucket, and its file "f", which was created in the bucket's root.
func (h *restrictedHolder) withFile(bucket string) (dir, file object.InodeID) {
	ctx, root := h.t.Context(), h.roots[bucket]
	d, _, err := h.client.Create(ctx, root, "dir", api.NewNode{Type: api.Type(object.TypeDirectory)})
	check(h.t, err)
	f, err := h.client.CreateWith(ctx, root, "f", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644},
		strings.NewReader("content"), api.WriteOptions{Size: 7})
	check(h.t, err)
	check(h.t, h.client.Rename(ctx, root, "f", d.ID, "f", api.RenameFlags{}))
	return d.ID, f.ID
}

// removeDir undoes withFile, and waits until the inodes are reclaimed.
func (h *restrictedHolder) removeDir(bucket string, dir object.InodeID) {
	ctx := h.t.Context()
	entries, _, err := h.client.ReadDir(ctx, dir, "", 10, false)
	check(h.t, err)
	for _, e := range entries {
		if e.Type == object.TypeDirectory {
			check(h.t, h.client.Rmdir(ctx, dir, e.Name))
		} else {
			check(h.t, h.client.Unlink(ctx, dir, e.Name))
		}
	}
	check(h.t, h.client.Rmdir(ctx, h.roots[bucket], "dir"))
	time.Sleep(10 * time.Second)
}

func TestRestrictedUsersChangeIsReplayedAfterItsInodesAreGone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		for name, change := range changesByID() {
			dir, file := h.withFile("hers")
			ctx, token := h.user.Keep(t.Context())
			first, number, err := change(ctx, h.user, dir, file)
			check(t, err)
			h.removeDir("hers", dir)
			again, numberAgain, err := change(ctx, h.user, dir, file)
			switch stored := name != "mkdir" && name != "link"; { // these store no record if they span partitions
			case err != nil:
				t.Errorf("the retry of %s: %v", name, err)
			case numberAgain != number, first != nil && (again.ID != first.ID || again.Type != first.Type),
				first != nil && stored && (again.Change != first.Change || again.Size != first.Size || again.Mode != first.Mode):
				t.Errorf("%s returns %+v and %d, and its retry %+v and %d", name, first, number, again, numberAgain)
			}
			token.Done()
		}
	})
}

func TestReplayShowsNothingThatHappenedInAnotherBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		dir, file := h.withFile("hers")
		h.removeDir("hers", dir)
		for name, change := range changesByID() {
			// The token of a change in a bucket that she may no longer use is like a stolen one.
			h.grant("ana", "secret", "write")
			hiddenDir, hiddenFile := h.withFile("secret")
			ctx, token := h.user.Keep(t.Context())
			_, _, err := change(ctx, h.user, hiddenDir, hiddenFile)
			check(t, err)
			h.grant("ana", "secret", "none")
			for _, ids := range [][2]object.InodeID{{hiddenDir, hiddenFile}, {dir, file}} {
				n, number, err := change(ctx, h.user, ids[0], ids[1])
				if err != nil && !object.IsKind(err, object.KindStale) || number != 0 || n != nil && (n.Change != 0 || n.Size != 0 || n.Ticket != 0) {
					t.Errorf("%s with the token of another bucket returns %+v, %d, %v", name, n, number, err)
				}
			}
			token.Done()
			h.removeDir("secret", hiddenDir)
		}
	})
}

func TestReplayDoesNotFollowAFileIntoAnotherBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		dir, file := h.withFile("hers")
		ctx, token := h.user.Keep(t.Context())
		defer token.Done()
		chmod := changesByID()["chmod"]
		first, _, err := chmod(ctx, h.user, dir, file)
		check(t, err)
		check(t, h.client.Rename(t.Context(), dir, "f", h.roots["secret"], "f", api.RenameFlags{}))
		_, _, err = h.client.Append(t.Context(), file, strings.NewReader("secret"), api.WriteOptions{Size: 6})
		check(t, err)
		again, _, err := chmod(ctx, h.user, dir, file)
		if check(t, err); again.Change != first.Change || again.Size != first.Size {
			t.Errorf("the retry returns %+v, want %+v", again, first)
		}
	})
}

// pausedBody calls before when it is first read, once the node has had time to admit the request.
type pausedBody struct {
	io.Reader
	before func()
}

func (b *pausedBody) Read(p []byte) (int, error) {
	if b.before != nil {
		time.Sleep(time.Second)
		b.before()
		b.before = nil
	}
	return b.Reader.Read(p)
}

func TestRestrictedUsersWriteIsReplayedIfItsFileGoesDuringTheRetry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		dir, file := h.withFile("hers")
		ctx, token := h.user.Keep(t.Context())
		defer token.Done()
		half := strings.Repeat("x", 2<<20)
		size := api.WriteOptions{Size: 2 * int64(len(half))}
		first, offset, err := h.user.Append(ctx, file, strings.NewReader(half+half), size)
		check(t, err)

		rest := &pausedBody{strings.NewReader(half), func() { err = h.client.Unlink(t.Context(), dir, "f") }}
		again, offsetAgain, retryErr := h.user.Append(ctx, file, io.MultiReader(strings.NewReader(half), rest), size)
		check(t, errors.Join(err, retryErr))
		if again.Size != first.Size || offsetAgain != offset {
			t.Errorf("the append returns %+v at %d, and its retry %+v at %d", first, offset, again, offsetAgain)
		}
	})
}
