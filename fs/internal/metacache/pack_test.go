package metacache

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"sort"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// tree is a cluster of directories whose files nobody else changes. It counts the listings.
type tree struct {
	Client
	file     func(dir, i int) (name string, n *object.Inode) // in the order of their names
	perDir   int
	listings int
}

func dirID(dir int) object.InodeID { return object.NewInodeID(1, uint64(dir+1), 0) }

func (f *tree) Delegate(_ context.Context, id object.InodeID, _ uint64, cursor string, limit int) (*api.DelegatedPage, error) {
	f.listings++
	dir := int(id.Born()) - 1
	page := &api.DelegatedPage{Dir: api.Inode{Inode: &object.Inode{ID: id, Type: object.TypeDirectory}}.Record(), Grant: &api.Delegation{Lease: f.lease(), Log: true}}
	from := sort.Search(f.perDir, func(i int) bool { return keyOf(f.file(dir, i)) > cursor })
	for i := from; i < min(f.perDir, from+limit); i++ {
		name, n := f.file(dir, i)
		page.Entries = append(page.Entries, api.DelegatedEntry{Name: api.Name(name), Attr: api.Inode{Inode: n}.Record(), Covered: !n.IsDir()})
		if page.Cursor = ""; i < f.perDir-1 {
			page.Cursor = api.Name(keyOf(name, n))
		}
	}
	return page, nil
}

func (f *tree) lease() api.DelegationLease {
	return api.DelegationLease{Partition: 1, Term: 1, Millis: 3_600_000}
}

func (f *tree) RenewDelegations(ctx context.Context, _ object.InodeID, r api.DelegationRenewal) (*api.DelegationsRenewed, error) {
	if r.WaitMillis > 0 {
		<-ctx.Done()
	}
	return &api.DelegationsRenewed{Leases: []api.DelegationLease{f.lease()}}, nil
}

func keyOf(name string, n *object.Inode) string {
	if n.IsDir() {
		return name + "/"
	}
	return name
}

func newTree(t *testing.T, memory int64, perDir int, file func(dir, i int) (string, *object.Inode)) (*Cache, *tree) {
	f := &tree{file: file, perDir: perDir}
	c := New(Options{Client: f, Log: slog.New(slog.DiscardHandler), MemoryBytes: memory, Now: session.SinceBoot,
		Begin: func() (context.Context, func()) { return context.Background(), func() {} }})
	view, monitor := c.Attach(&fakeWriter{pending: map[object.InodeID]int{}})
	t.Cleanup(func() { monitor.Close(view.Reset) })
	return c, f
}

// listAll returns a directory's entries, or false if the cache has declined a page.
func listAll(t *testing.T, c *Cache, dir, limit int, each func(object.DirEntry)) bool {
	for cursor := ""; ; {
		page, err := c.ReadDir(t.Context(), dirID(dir), cursor, limit, true)
		if err != nil {
			t.Fatal(err)
		} else if page == nil {
			return false
		}
		for _, e := range page.Entries {
			each(e)
		}
		if cursor = page.Next; cursor == "" {
			return true
		}
	}
}

// A tenant's training set, uploaded in parallel, in the memory that a client has by default.
func TestWarmWalkOfAMillionFilesSendsNoRequest(t *testing.T) {
	const defaultMemory = (512 - 64) << 20 / 2 / 8 * 3
	scale := need.Size(10, 1) // divides both the files and the memory
	for _, dirs := range []int{1, 1000 / scale} {
		files := 1_000_000 / scale
		c, fake := newTree(t, defaultMemory/int64(scale), files/dirs, func(dir, i int) (string, *object.Inode) {
			random := rand.NewPCG(uint64(dir), uint64(i))
			index := uint64(10_000 + dir*2000 + i + int(random.Uint64()%16))
			at, size := 1<<60+int64(index)*1e6+int64(random.Uint64()%1e6), int64(random.Uint64()%(1<<18))
			return fmt.Sprintf("n%08d_%07d.JPEG", dir, i), &object.Inode{ID: object.NewInodeID(1, index, uint8(1+i%16)), Type: object.TypeRegular, Mode: 0o644, Nlink: 1,
				Size: size, Blocks: size, Atime: at, Mtime: at, Ctime: at, Btime: at, Version: index, Change: index, Ticket: random.Uint64() | 1}
		})
		for _, walk := range []string{"cold", "warm"} {
			before, found := fake.listings, 0
			for dir := range dirs {
				listAll(t, c, dir, pageSize, func(e object.DirEntry) {
					if e.Attr != nil {
						found++
					}
				})
			}
			if requests := fake.listings - before; found != files || walk == "warm" && requests > 0 {
				t.Errorf("%d directories, %s: %d of %d files, with %d requests", dirs, walk, found, files, requests)
			}
		}
		c.mu.Lock()
		t.Logf("%d directories: %d bytes a packed file", dirs, c.dirs[dirID(0)].packedBytes/int64(max(1, c.dirs[dirID(0)].files)))
		c.mu.Unlock()
	}
}

// Whatever is packed when, the cache answers as the cluster would after this client's changes.
func TestPackedFilesFollowOwnChanges(t *testing.T) {
	const dirs, perDir = 3, 400
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var files [dirs][perDir]*object.Inode
		nameOf := func(i int) string { return fmt.Sprintf("%04d%s", i, strings.Repeat("\xff", i%3)) }
		for dir := range dirs {
			for i := range perDir {
				n := &object.Inode{ID: object.NewInodeID(1, uint64(100+dir*perDir+i), 1), Type: object.TypeRegular, Nlink: 1, Bucket: object.InodeID(random.Uint32N(2)), Mode: random.Uint32N(2), UID: random.Uint32N(2) << 31,
					Size: random.Int64(), Blocks: random.Int64(), Atime: int64(random.Uint64()), Mtime: int64(random.Uint64()), Ctime: int64(random.Uint64()), Btime: int64(random.Uint64()),
					Version: random.Uint64(), Change: random.Uint64N(1 << 40), Ticket: random.Uint64N(2) << 63, Keeps: i%2 == 0}
				switch random.IntN(20) {
				case 0:
					n.Type = object.TypeDirectory
				case 1:
					n.Type, n.Target = object.TypeSymlink, nameOf(i)
				case 2:
					n.Rdev, n.Xattrs = 7, map[string][]byte{"user.a": {1}, "user.b": {2, 3}}
				}
				files[dir][i] = n
			}
		}
		c, _ := newTree(t, 400<<10, perDir, func(dir, i int) (string, *object.Inode) { return nameOf(i), files[dir][i] })
		check := func(dir, i int, got *object.Inode) {
			if want := files[dir][i]; got != nil && !want.IsDir() && !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: file %d is\n%+v, want\n%+v", seed, i, got, want)
			}
		}
		packed, served := 0, 0
		for range 600 {
			dir, i := random.IntN(dirs), random.IntN(perDir)
			switch n := files[dir][i]; random.IntN(12) {
			case 0:
				i = 0
				if listAll(t, c, dir, 1+random.IntN(200), func(e object.DirEntry) {
					if e.Name != nameOf(i) || e.Inode != files[dir][i].ID {
						t.Fatalf("seed %d: entry %d is %+v", seed, i, e)
					}
					check(dir, i, e.Attr)
					i++
				}) && i != perDir {
					t.Fatalf("seed %d: %d entries", seed, i)
				}
			case 1, 2:
				c.mu.Lock()
				change := View{c}.Begin(n.ID)
				n.Size, n.Change = n.Size/2, n.Change+1
				change.Returned(new(*n))
				change.End(nil)
				c.mu.Unlock()
			case 3, 4:
				c.mu.Lock()
				View{c}.Accessed([]api.Access{{Inode: api.ID(n.ID), Was: n.Atime, At: n.Atime + 1}})
				c.mu.Unlock()
				n.Atime++
			case 5: // so many other changes that they are applied to the blocks
				c.mu.Lock()
				for id := range object.InodeID(maxAmendments * (random.IntN(50) / 49)) {
					c.amend(1<<62+id, amendment{})
				}
				c.mu.Unlock()
			default:
				if n.IsDir() {
					continue
				}
				got, ok := c.Lookup(t.Context(), dirID(dir), nameOf(i))
				if check(dir, i, got); ok && got == nil {
					t.Fatalf("seed %d: file %d is missing", seed, i)
				} else if ok {
					served++
				}
			}
			c.mu.Lock()
			packed = max(packed, c.packedFiles)
			c.mu.Unlock()
		}
		c.mu.Lock()
		c.reset()
		if packed < perDir || served < 100 || c.bytes != 0 || c.looseFiles != 0 || c.packedFiles != 0 {
			t.Errorf("seed %d: %d files were packed and %d served; %d bytes and %+v files are left", seed, packed, served, c.bytes, []int{c.looseFiles, c.packedFiles})
		}
		c.mu.Unlock()
	}
}

func TestLinkMakesAPackedFileUnknown(t *testing.T) {
	file := func(dir, i int) (string, *object.Inode) {
		return fmt.Sprint(i), &object.Inode{ID: object.NewInodeID(1, uint64(100+dir), uint8(1+i)), Type: object.TypeRegular, Nlink: 1}
	}
	c, _ := newTree(t, 1<<20, 3, file)
	pack := func(dir int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pack(c.dirs[dirID(dir)])
	}
	for dir := range 2 {
		listAll(t, c, dir, pageSize, func(object.DirEntry) {})
	}
	pack(0)
	name, n := file(0, 1)
	c.mu.Lock()
	change := View{c}.Begin(n.ID, object.Spot{Dir: dirID(1), Name: "link"})
	n.Nlink = 2
	change.Returned(n)
	change.Linked(n, nil)
	change.End(nil)
	c.mu.Unlock()
	pack(1)
	if got, _ := c.Lookup(t.Context(), dirID(0), name); got != nil && got.Nlink != 2 {
		t.Errorf("the cache has %d links", got.Nlink)
	}
}
