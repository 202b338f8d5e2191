package server

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func noise(r *rand.Rand, n int64) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// putBytes stores an object in the bucket "assets" and returns its inode.
func (f *fixture) putBytes(name string, content []byte) *object.Inode {
	f.t.Helper()
	o, err := f.client.Put(f.t.Context(), "assets", name, bytes.NewReader(content), api.PutOptions{})
	check(f.t, err)
	n, err := f.client.GetAttr(f.t.Context(), object.InodeID(o.Inode))
	check(f.t, err)
	return n
}

func (f *fixture) wantContent(ino object.InodeID, want []byte) {
	f.t.Helper()
	got := make([]byte, len(want)+1)
	n, err := f.client.ReadRange(f.t.Context(), ino, 0, got, 0)
	if err != nil || !bytes.Equal(got[:n], want) {
		f.t.Fatalf("the content differs: %d bytes, want %d; %v", n, len(want), err)
	}
}

// Inline and chunked ranges, and holes, over inline, chunked and encrypted files and drafts.
func TestRangesMatchByteSlice(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		check(t, os.WriteFile(keys, []byte("one:"+strings.Repeat("A", 43)+"=\n"), 0o600))
		f := newFixture(t, Options{}, func(c *replication.Config) { c.EncryptionKeyFile = keys })
		ctx, r := t.Context(), rand.New(rand.NewPCG(1, 2))
		for i, c := range []struct {
			size, longest    int64
			draft, encrypted bool
		}{{0, 100, false, false}, {3000, 500, false, false}, {600 << 10, 9 << 10, false, false}, {600 << 10, 90 << 10, false, false},
			{0, 90 << 10, true, false}, {600 << 10, 30 << 10, false, true}, {0, 30 << 10, true, true}} {
			_, err := f.client.SetEncryption(ctx, "assets", c.encrypted)
			check(t, err)
			model := noise(r, c.size)
			file := f.putBytes(fmt.Sprint(i), model).ID
			ino := file
			if c.draft {
				d, err := f.client.Draft(ctx, file)
				check(t, err)
				ino = d.ID
			}
			for step := range 8 {
				var ranges []api.Range
				var data []byte
				holes := step%4 == 3
				for at, left := int64(0), 1+r.IntN(6); left > 0; left-- {
					next := api.Range{Offset: at + r.Int64N(2)*r.Int64N(2*c.longest), Length: 1 + r.Int64N(c.longest)}
					ranges, at = append(ranges, next), next.Offset+next.Length
					if size := int64(len(model)); holes {
						clear(model[min(size, next.Offset):min(size, at)])
						continue
					}
					part := noise(r, next.Length)
					model, data = append(model, make([]byte, max(0, int(at)-len(model)))...), append(data, part...)
					copy(model[next.Offset:], part)
				}
				if holes {
					_, _, err = f.client.PunchRanges(ctx, ino, ranges)
				} else {
					_, _, err = f.client.WriteRanges(ctx, ino, ranges, data, api.SetAttr{})
				}
				check(t, err)
				f.wantContent(ino, model)
			}
			if c.draft {
				_, err := f.client.Publish(ctx, file, api.Publish{Draft: api.ID(ino), MinSize: int64(len(model))})
				check(t, err)
				f.wantContent(file, model)
			}
		}
		report, err := f.node.Check(ctx)
		check(t, err)
		for _, p := range report.Problems {
			t.Error(p)
		}
	})
}

// Only a single conditional log entry can name the version that it replaced.
func TestFewPagesAreOneCommitAndHappenOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, r := newFixture(t, Options{}), rand.New(rand.NewPCG(3, 4))
		model := noise(r, 3*testChunk)
		before, pages, mtime := f.putBytes("db", model), noise(r, 8192), int64(12345)
		ranges := []api.Range{{Offset: 0, Length: 4096}, {Offset: 2 * testChunk, Length: 4096}}
		ctx, token := f.client.Keep(t.Context())
		defer token.Done()
		n, previous, err := f.client.WriteRanges(ctx, before.ID, ranges, pages, api.SetAttr{Mtime: &mtime})
		if err != nil || previous != before.Version || n.Mtime != mtime {
			t.Fatalf("%+v replaced version %d, want %d; %v", n, previous, before.Version, err)
		}
		_, _, err = f.client.Write(t.Context(), n.ID, 0, strings.NewReader("later"), api.WriteOptions{})
		check(t, err)
		again, previous, err := f.client.WriteRanges(ctx, before.ID, ranges, pages, api.SetAttr{Mtime: &mtime})
		if err != nil || again.Version != n.Version || previous != 0 {
			t.Fatalf("the retry returned %+v, previous version %d, %v", again, previous, err)
		}
		copy(model, pages[:4096])
		copy(model[2*testChunk:], pages[4096:])
		copy(model, "later")
		f.wantContent(n.ID, model)
	})
}

// A splice repeats the bytes between its ranges, which must not undo another client's write there.
func TestRangesPreserveConcurrentWritesBetweenThem(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		ino, done := f.putBytes("f", []byte("...")).ID, make(chan struct{})
		var wg sync.WaitGroup
		defer wg.Wait()
		defer close(done)
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				_, _, err := f.client.WriteRanges(t.Context(), ino, []api.Range{{Length: 1}, {Offset: 2, Length: 1}}, []byte("ab"), api.SetAttr{})
				if err != nil && !object.IsKind(err, object.KindPrecondition) {
					t.Error(err)
					return
				}
			}
		})
		for i := range byte(60) {
			_, _, err := f.client.Write(t.Context(), ino, 1, bytes.NewReader([]byte{i}), api.WriteOptions{})
			check(t, err)
			_, err = f.client.SetAttr(t.Context(), ino, api.SetAttr{Atime: new(int64)}) // lets a stale splice land
			check(t, err)
			got := make([]byte, 1)
			if _, err := f.client.ReadRange(t.Context(), ino, 1, got, 0); err != nil || got[0] != i {
				t.Fatalf("wrote %d, read %d; %v", i, got[0], err)
			}
		}
	})
}

func TestBadRangesAreRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		n := f.putBytes("f", []byte("0123456789"))
		url := "/fs/inodes/" + n.ID.String() + "/content"
		for query, cause := range map[string]string{
			"": "is not a range", "?ranges=1": "is not a range", "?ranges=2-1": "is not a range", "?ranges=2-2,0-0": "sort and merge",
			"?ranges=0-0,0-0": "sort and merge", "?ranges=0-2": "the body has 2", "?ranges=0-1&holes": "neither a body",
			"?ranges=" + strings.Repeat("0-0,", api.MaxRanges) + "0-0": "up to 128",
		} {
			if a := f.want(400, "PATCH", url+query, "xy"); !strings.Contains(a.body, cause) {
				t.Errorf("%s: %s", query, a.body)
			}
		}
		f.want(413, "PATCH", url+"?ranges=0-9999999", "xy")
		f.want(501, "PATCH", url+"?ranges=0-1", "xy", `If-Match: "a"`)
		f.wantContent(n.ID, []byte("0123456789"))
		_, err := f.client.SetQuota(t.Context(), "assets", api.Quota{Bytes: 1000})
		check(t, err)
		_, _, err = f.client.WriteRanges(t.Context(), n.ID, []api.Range{{Length: 1}, {Offset: 20, Length: 2000}}, make([]byte, 2001), api.SetAttr{})
		if !object.IsKind(err, object.KindQuota) {
			t.Errorf("beyond the quota: %v", err)
		}
		f.want(200, "PATCH", url+"?ranges=0-0,9-9", "xy")
		f.wantContent(n.ID, []byte("x12345678y"))
	})
}

// changeCounter counts a client's requests that change inodes, by method and last path element.
type changeCounter struct {
	http.RoundTripper

	mu     sync.Mutex
	counts map[string]int
}

func (c *changeCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	if rest, ok := strings.CutPrefix(r.URL.Path, "/fs/inodes/"); ok && r.Method != http.MethodGet {
		_, sub, _ := strings.Cut(rest, "/")
		c.mu.Lock()
		c.counts[strings.TrimSpace(r.Method+" "+sub)]++
		c.mu.Unlock()
	}
	return c.RoundTripper.RoundTrip(r)
}

func (c *changeCounter) want(t *testing.T, what string, want map[string]int) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(c.counts, want) {
		t.Errorf("%s: requests %v, want %v", what, c.counts, want)
	}
	clear(c.counts)
}

// mountedFile is a file on a mount that flushes only on request, and what it should hold. Its
// tests do not run in parallel: a child process of another test would flush the inherited file.
type mountedFile struct {
	*os.File
	f        *fixture
	ino      object.InodeID
	requests *changeCounter
	model    []byte
	rand     *rand.Rand
}

func (f *fixture) mountFile(as api.Credentials, size int64) *mountedFile {
	t := f.t
	machine.FUSE(t)
	m := &mountedFile{f: f, rand: rand.New(rand.NewPCG(5, 6))}
	m.requests = &changeCounter{RoundTripper: &http.Transport{}, counts: map[string]int{}}
	m.model = noise(m.rand, size)
	m.ino = f.putBytes("db", m.model).ID
	c := clientAt(t, f.addr, api.ClientOptions{Authorize: as.Authorize(), HTTPClient: &http.Client{Transport: m.requests}})
	dir := t.TempDir()
	s, err := fs.Mount(t.Context(), fs.Options{Backend: fs.NewBackend(c), Bucket: "assets", Dir: dir, WritebackDelay: time.Hour, OverwriteDelay: 30 * time.Minute})
	check(t, err)
	t.Cleanup(func() { check(t, s.Unmount()) })
	m.File, err = os.OpenFile(filepath.Join(dir, "db"), os.O_RDWR, 0)
	check(t, err)
	t.Cleanup(func() { m.Close() })
	return m
}

// scatter writes count pieces of a size, one every stride bytes from first on.
func (m *mountedFile) scatter(first, stride, count, size int64) {
	for i := range count {
		data := noise(m.rand, size)
		_, err := m.WriteAt(data, first+i*stride)
		check(m.f.t, err)
		copy(m.model[first+i*stride:], data)
	}
}

func (m *mountedFile) punch(first, stride, count, size int64) {
	for i := range count {
		mode := []uint32{unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_ZERO_RANGE}[i%2]
		check(m.f.t, unix.Fallocate(int(m.Fd()), mode, first+i*stride, size))
		clear(m.model[first+i*stride:][:size])
	}
}

// flush syncs the file, and checks the requests and the content at the node.
func (m *mountedFile) flush(what string, want map[string]int) {
	m.f.t.Helper()
	check(m.f.t, m.Sync())
	m.requests.want(m.f.t, what, want)
	m.f.wantContent(m.ino, m.model)
}

func TestScatteredFlushTakesFewRequests(t *testing.T) {
	for _, user := range []string{"root", "restricted"} {
		t.Run(user, func(t *testing.T) {
			f := newFixture(t, Options{RequireAuth: true})
			as := f.root
			if user == "restricted" {
				as = f.user("ana")
				f.grant("ana", "assets", "write")
			}
			m := f.mountFile(as, 2<<20)
			m.scatter(0, 500<<10, 3, 4096)
			m.flush("three pages", map[string]int{"PATCH content": 1})
			m.scatter(0, 2048, 600, 1024)
			m.flush("600 writes", map[string]int{"POST draft": 1, "PATCH content": 5, "POST publish": 1})
			m.scatter(0, 1<<20, 2, 4096)
			m.flush("two pages around many extents", map[string]int{"PATCH content": 1})
		})
	}
}

func TestHolesOfOneFlushTakeFewRequests(t *testing.T) {
	f := newFixture(t, Options{RequireAuth: true})
	m := f.mountFile(f.root, 2<<20)
	if n, err := f.client.GetRoom(t.Context(), m.ino); err == nil && n.RoomIn != 0 {
		machine.Skip(t, "the mount sends each hole at once while the disk is nearly full")
	}
	m.punch(0, 8192, 200, 4096)
	m.scatter(8192+100, 0, 1, 100)
	got := make([]byte, len(m.model))
	if _, err := m.ReadAt(got, 0); err != nil || !bytes.Equal(got, m.model) {
		t.Fatalf("the mount reads other bytes before the flush; %v", err)
	}
	m.flush("200 holes and a write", map[string]int{"PATCH content": 2, "PUT content": 1})
	if n, err := f.client.GetAttr(t.Context(), m.ino); err != nil || n.Blocks != 2<<20-200*4096+100 {
		t.Errorf("%+v, %v", n, err)
	}

	// A hole must not overtake a write, which could be the new copy of the data that it removes.
	m.scatter(4096, 0, 1, 100)
	m.punch(3*4096, 0, 1, 4096)
	m.flush("a write and then a hole", map[string]int{"PUT content": 1, "DELETE content": 1})
}

// These are SQLite's calls for one transaction with a rollback journal, as root, without the locks.
func TestJournaledTransactionWritesOncePerSync(t *testing.T) {
	f := newFixture(t, Options{RequireAuth: true})
	m := f.mountFile(f.root, 32<<10)
	journal, err := os.OpenFile(m.Name()+"-journal", os.O_RDWR|os.O_CREATE, 0o644)
	check(t, err)
	check(t, journal.Chown(os.Getuid(), os.Getgid()))
	for _, size := range []int{8720, 12} {
		_, err = journal.WriteAt(make([]byte, size), 0)
		check(t, err)
		check(t, journal.Sync())
	}
	m.scatter(0, 28<<10, 2, 4096)
	check(t, m.Sync())
	check(t, journal.Close())
	check(t, os.Remove(journal.Name()))
	m.flush("a transaction", map[string]int{"PUT content": 2, "PATCH content": 1})
}

func TestPublishReportsIntermediateVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		file := f.putBytes("f", []byte("x"))
		d, err := f.client.Draft(t.Context(), file.ID)
		check(t, err)
		for batch := range int64(5) { // a step takes 512 extents
			var ranges []api.Range
			for i := range int64(api.MaxRanges) {
				ranges = append(ranges, api.Range{Offset: 2 * (batch*api.MaxRanges + i), Length: 1})
			}
			_, _, err := f.client.WriteRanges(t.Context(), d.ID, ranges, make([]byte, len(ranges)), api.SetAttr{})
			check(t, err)
		}
		var steps []uint64
		n, err := f.client.Publish(api.WithSteps(t.Context(), func(v uint64) { steps = append(steps, v) }), file.ID, api.Publish{Draft: api.ID(d.ID)})
		check(t, err)
		if len(steps) != 1 || slices.Min(steps) <= file.Version || slices.Max(steps) >= n.Version {
			t.Errorf("steps %v between versions %d and %d", steps, file.Version, n.Version)
		}
	})
}

// These are qemu's calls for the first writes to a qcow2 image.
func TestFallocatePastTheEndIsBuffered(t *testing.T) {
	f := newFixture(t, Options{RequireAuth: true})
	m := f.mountFile(f.root, 64<<10)
	allocate := func(mode uint32, off, length int64) {
		check(t, unix.Fallocate(int(m.Fd()), mode, off, length))
		m.model = append(m.model, make([]byte, max(0, int(off+length)-len(m.model)))...)
		if mode != 0 {
			clear(m.model[off:][:length])
		}
	}
	for i := range int64(20) {
		allocate([]uint32{0, unix.FALLOC_FL_ZERO_RANGE}[i%2], (i+1)<<16, 64<<10)
		m.scatter((i+1)<<16+4096, 0, 1, 4096)
	}
	allocate(unix.FALLOC_FL_ZERO_RANGE, 20<<16, 6000) // over buffered data
	got := make([]byte, len(m.model))
	if _, err := m.ReadAt(got, 0); err != nil || !bytes.Equal(got, m.model) {
		t.Fatalf("the mount reads other bytes before the flush; %v", err)
	}
	m.flush("20 clusters", map[string]int{"POST draft": 1, "PATCH content": 1, "POST publish": 1})

	t.Log("a buffered size does not cut off what another client has written since")
	end := int64(len(m.model))
	allocate(0, end, 4096)
	_, _, err := f.client.Write(t.Context(), m.ino, end+8192, strings.NewReader("theirs"), api.WriteOptions{})
	check(t, err)
	m.model = append(append(m.model, make([]byte, 4096)...), "theirs"...)
	check(t, m.Sync())
	f.wantContent(m.ino, m.model)

	t.Log("after taking a lock, a hole reaches what another client has appended")
	end = int64(len(m.model))
	_, _, err = f.client.Append(t.Context(), m.ino, strings.NewReader("more"), api.WriteOptions{})
	check(t, err)
	check(t, unix.Flock(int(m.Fd()), unix.LOCK_EX))
	allocate(unix.FALLOC_FL_ZERO_RANGE, end, 4)
	check(t, m.Sync())
	f.wantContent(m.ino, m.model)
}
