package client

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stub is a Backend whose calls a test supplies.
type stub struct {
	cluster.Backend
	read   func(dst []byte, version uint64) (int, error)
	record func() *object.Inode // returned for any inode
}

func (s *stub) Lookup(context.Context, object.InodeID, string) (*object.Inode, error) {
	return s.record(), nil
}

func (s *stub) SetXattr(context.Context, object.InodeID, string, []byte, bool, bool) error {
	return nil
}

func (s *stub) ReadRange(_ context.Context, _ object.InodeID, _ int64, dst []byte, version uint64) (int, error) {
	return s.read(dst, version)
}

func (s *stub) GetAttr(_ context.Context, ino object.InodeID) (*object.Inode, error) {
	if s.record != nil {
		return s.record(), nil
	}
	return &object.Inode{ID: ino, Version: 1, Change: 1, Size: 100}, nil
}

// noCache is a Frontend that caches nothing.
type noCache struct{ Frontend }

func (noCache) InvalidateInode(object.InodeID, bool, uint64) {}
func (noCache) NamesOf(object.InodeID) []object.Spot         { return nil }

// newClient returns a client that runs no background work.
func newClient(t *testing.T, b cluster.Backend, change ...func(*Options)) *Client {
	o := Options{Frontend: noCache{}, Log: slog.New(slog.DiscardHandler), NoAtime: true, MemoryBytes: 64 << 20, CacheTTL: time.Second, OpTimeout: time.Minute}
	for _, change := range change {
		change(&o)
	}
	c := New(Target{Backend: b, Root: &object.Inode{ID: object.RootInode}}, o)
	t.Cleanup(c.Stop)
	return c
}

// opened opens a file of 100 bytes.
func opened(c *Client) *Handle {
	return c.reader.Open(&object.Inode{ID: 42, Version: 1, Change: 1, Size: 100}, nil, true)
}

// A response that lacks bytes of the requested version is an error, not zeros.
func TestShortResponseIsAnError(t *testing.T) {
	c := newClient(t, &stub{read: func(dst []byte, _ uint64) (int, error) { return len(dst) / 2, nil }})
	h := opened(c)
	if n, err := c.Read(t.Context(), h, Reading{}, make([]byte, 100)); !object.IsKind(err, object.KindIncomplete) {
		t.Fatalf("%d bytes, %v", n, err)
	}
}

// A file that shrank under a busy remote writer reads short. Zeros appear only before local writes
// past its end.
func TestReadOfShrunkFileIsShort(t *testing.T) {
	c := newClient(t, &stub{read: func(dst []byte, version uint64) (int, error) {
		if version != 0 {
			return 0, &object.Error{Kind: object.KindPrecondition}
		}
		return copy(dst, strings.Repeat("x", 10)), nil // the file has 10 bytes now
	}})
	h := opened(c)
	for _, tc := range []struct {
		at   int64 // of our own write; -1: none
		want string
	}{{-1, strings.Repeat("x", 10)}, {20, strings.Repeat("x", 10) + strings.Repeat("\x00", 10) + "me"}} {
		if tc.at >= 0 {
			if _, err := c.Write(t.Context(), h, content.Write{Off: tc.at, Data: []byte("me")}); err != nil {
				t.Fatal(err)
			}
		}
		buf := make([]byte, 50)
		if n, err := c.Read(t.Context(), h, Reading{}, buf); err != nil || string(buf[:n]) != tc.want {
			t.Fatalf("%q, %v, want %q", buf[:n], err, tc.want)
		}
	}
}

// A response from before a local or remote change is not cached as "no extended attributes", even
// for an inode that the client has never seen.
func TestStaleResponseDoesNotHideACL(t *testing.T) {
	const ino = object.InodeID(42)
	heard := func(c *Client) {
		c.Events.Handle(api.Event{Kind: api.EventInode, Partition: ino.Partition(), Index: 8, Inode: api.ID(ino)})
	}
	changes := map[string]func(c *Client){
		"by another": heard,
		"by another, and forgotten": func(c *Client) {
			heard(c)
			c.Inodes.Forget(ino, 1)
		},
		"here": func(c *Client) {
			if _, err := c.SetXattr(t.Context(), ino, Xattr{Name: "user.x", Value: []byte("x")}); err != nil {
				t.Error(err)
			}
		},
		"by another, among many": func(c *Client) {
			heard(c)
			for i := range object.InodeID(16 << 10 /* twice the changes that the cache keeps */) {
				c.Cache.NoteChange(1000+i, 8)
			}
		},
	}
	asks := map[string]func(c *Client) error{
		"lookup": func(c *Client) error {
			_, err := c.Lookup(t.Context(), object.Spot{Dir: object.RootInode, Name: "f"})
			return err
		},
		"getattr": func(c *Client) error { _, err := c.Xattrs(t.Context(), ino); return err },
	}
	for change, do := range changes {
		for what, ask := range asks {
			for _, known := range []bool{false, true} {
				s := &stub{}
				c := newClient(t, s)
				inode := &object.Inode{ID: ino, Type: object.TypeRegular, Change: 7}
				if known {
					c.Inodes.Remember(ino)
				}
				meanwhile := func() {}
				s.record = func() *object.Inode { meanwhile(); return inode }
				meanwhile = func() { meanwhile = func() {}; do(c) }
				if err := ask(c); err != nil {
					t.Fatal(err)
				}
				if c.Cache.HasNoXattrs(ino) {
					t.Errorf("%s, %s (known: %t): it is taken to have no attributes", what, change, known)
				}
				// A later response that includes the change is cached.
				inode = &object.Inode{ID: ino, Type: object.TypeRegular, Change: 8}
				c.Inodes.Remember(ino)
				meanwhile = func() { meanwhile = func() {}; heard(c) }
				if err := ask(c); err != nil {
					t.Fatal(err)
				}
				if !c.Cache.HasNoXattrs(ino) {
					t.Errorf("%s, %s (known: %t): an answer with the change is not believed", what, change, known)
				}
			}
		}
	}
}
