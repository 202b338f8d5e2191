package simulate

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A call that has returned must not be refused while the lease lasts. Each of these just fits its quota.
func TestStepSpendsOnlyWhatItsCallHasReserved(t *testing.T) {
	need.Long(t)
	const size = 200_000
	scatter := func(d descriptor) error {
		return errors.Join(errorOf(d.core.Write(d.ctx, d.handle, content.Write{Data: make([]byte, 90_000)})),
			errorOf(d.core.Write(d.ctx, d.handle, content.Write{Off: size / 2, Data: make([]byte, 90_000)})))
	}
	for name, c := range map[string]struct {
		quota api.Quota
		call  func(d descriptor) error
	}{
		"a copy": {api.Quota{Bytes: size * 5 / 2}, func(d descriptor) error {
			to := d.createOpen(t, object.Spot{Dir: d.core.Root.ID, Name: "copy"})
			defer d.core.Release(to)
			return errors.Join(errorOf(d.core.Copy(d.ctx, d, d.handle, client.Reading{}, to, 0, size)), d.core.Close(d.ctx, d, to, owner))
		}},
		"a scattered write": {api.Quota{Files: 1}, scatter},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				s := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}
				s.startCluster()
				must(t, errorOf(s.admin.Put(t.Context(), bucket, "file", strings.NewReader(strings.Repeat("x", size)), api.PutOptions{})))
				must(t, errorOf(s.admin.SetQuota(t.Context(), bucket, c.quota)))
				time.Sleep(2 * time.Second) // each node learns of it by itself
				p := s.newProgram(s.mount("tenant", true, s.users[1]))
				defer p.unmount()
				p.list(s.root)
				p.open(object.Spot{Dir: s.root, Name: "file"}, syscall.O_RDWR, func(d descriptor) {
					must(t, errors.Join(c.call(d), d.core.Close(d.ctx, d, d.handle, owner)))
				})
				if p.core.Pipeline.IsIdle() {
					t.Error("nothing is queued")
				}
				p.syncAll()
				must(t, p.failure)
			})
		})
	}
}

func TestAttributeOfAFrontendIsRefusedInItsCall(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		at := object.Spot{Dir: s.root, Name: "file"}
		p.create(at, func(d descriptor) { d.write("text", false) })
		if _, err := p.core.SetXattr(p.ctx, p.find(at), client.Xattr{Name: object.XattrTags, Value: []byte("x")}); err == nil {
			t.Error("a user of one bucket has set the tags as an attribute")
		}
		p.syncAll()
		must(t, p.failure)
	})
}

func TestRecallIsAcknowledgedWhileDirectoriesAreRemoved(t *testing.T) {
	need.Long(t)
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		at := func(i int) object.Spot { return object.Spot{Dir: s.root, Name: fmt.Sprint(subdir, i)} }
		p.mkdir(at(0))
		p.mkdir(at(1))
		busy, read := p.find(at(0)), p.find(at(1))
		p.syncAll()
		p.list(busy)
		p.list(read)
		waited := make(chan time.Duration, 1)
		for i := 0; len(waited) == 0; i++ {
			inner := object.Spot{Dir: busy, Name: fmt.Sprint(subdir, i)}
			p.mkdir(inner)
			must(t, p.core.Rmdir(p.ctx, inner))
			if time.Sleep(2 * time.Millisecond); i != 100 {
				continue
			}
			p.create(object.Spot{Dir: read, Name: "file"}, func(d descriptor) { d.write("text", false) })
			go func() {
				began := time.Now()
				if entries, _, err := s.admin.ReadDir(t.Context(), read, "", 10, false); err != nil || len(entries) != 1 {
					t.Errorf("another client lists %v: %v", entries, err)
				}
				waited <- time.Since(began)
			}()
		}
		if took := <-waited; took > time.Second {
			t.Errorf("the listing has taken %s of simulated time", took)
		}
	})
}

// Each open checks its whole path, which needs no request while the directories on it are delegated.
func TestDirectoryThatOthersKeepReadingIsDelegatedButNotClaimed(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		at := func(i int) object.Spot { return object.Spot{Dir: s.root, Name: fmt.Sprint(subdir, i)} }
		isQueued := func(i int) bool {
			p.list(s.root)
			p.mkdir(at(i))
			return slices.ContainsFunc(p.core.Pipeline.QueuedPaths(), func(path string) bool { return strings.HasSuffix(path, at(i).Name) })
		}
		for i := range 2 {
			if !isQueued(i) {
				t.Fatalf("the mkdir after %d recalls is not queued", i)
			}
			_, _, err := s.admin.ReadDir(t.Context(), s.root, "", 10, false)
			must(t, err)
		}
		if isQueued(2) {
			t.Error("the directory is claimed a third time")
		}
		if _, ok := p.core.Cache.Resolve(p.ctx, at(0)); !ok {
			t.Error("the directory is not delegated")
		}
		time.Sleep(time.Second)
		if !isQueued(3) {
			t.Error("the directory is not claimed after the pause")
		}
		p.syncAll()
		must(t, p.failure)
	})
}

func TestMountsInNeighboringDirectoriesLeaveEachOthersClaims(t *testing.T) {
	need.Long(t)
	onWriteback(t, func(t *testing.T, s *scenario, first *program) {
		const packages, rounds = 6, 8
		home := func(i int) object.Spot { return object.Spot{Dir: s.root, Name: fmt.Sprint(subdir, i)} }
		var programs []*program
		for i := range 2 {
			first.install(t, home(i), packages)
			programs = append(programs, s.newProgram(s.mount(home(i).Name, true, s.users[1])))
			defer programs[i].unmount()
		}
		first.syncAll()
		time.Sleep(time.Minute)
		for round := range rounds {
			for i, p := range programs {
				before := p.changes.Load()
				p.list(s.root)
				top := p.find(home(i))
				for _, name := range slices.Sorted(maps.Keys(p.list(top))) {
					dir := p.find(object.Spot{Dir: top, Name: name})
					p.list(dir)
					for file := range 10 {
						p.create(object.Spot{Dir: dir, Name: fmt.Sprint(round, "-", file)}, func(d descriptor) { d.write("text", false) })
					}
				}
				if sent := p.changes.Load() - before; p.failure != nil || sent > 3*packages {
					t.Errorf("in round %d, mount %d has sent %d requests that change: %v", round, i, sent, p.failure)
				}
			}
		}
	})
}

// rsync looks the names of its destination up, and lists none of its directories.
func TestWalkAcquiresManyDirectoriesAtOnce(t *testing.T) {
	need.Long(t)
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		const packages = 100
		top := object.Spot{Dir: s.root, Name: subdir}
		p.install(t, top, packages)
		p.syncAll()
		time.Sleep(time.Minute)
		for name, visit := range map[string]func(*program, object.InodeID){
			"listings": func(p *program, dir object.InodeID) { p.list(dir) },
			"lookups":  func(p *program, dir object.InodeID) { p.find(object.Spot{Dir: dir, Name: "0"}) },
		} {
			walker := s.newProgram(s.mount(name, false, s.users[1]))
			defer walker.unmount()
			before, root := walker.requests.Load(), walker.find(top)
			visit(walker, root)
			for _, name := range sortedNames(subdir, packages) {
				dir := walker.find(object.Spot{Dir: root, Name: name})
				visit(walker, dir)
				visit(walker, walker.find(object.Spot{Dir: dir, Name: subdir}))
				time.Sleep(time.Millisecond)
			}
			requests := walker.requests.Load() - before
			if t.Logf("%s: %d requests", name, requests); walker.failure != nil || requests > packages/2 {
				t.Errorf("a walk of %d directories by %s takes %d requests: %v", 2*packages, name, requests, walker.failure)
			}
		}
	})
}

// cp reads a directory's files in the order of their inode numbers.
func TestSmallFilesAreReadAheadInAnyOrder(t *testing.T) {
	need.Long(t)
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		const files = 300
		at := func(i int) object.Spot { return object.Spot{Dir: s.root, Name: fmt.Sprint(i)} }
		for i := range files {
			p.create(at(i), func(d descriptor) { d.write(at(i).Name, false) })
		}
		p.syncAll()
		reader := s.newProgram(s.mount("reader", false, s.users[1]))
		defer reader.unmount()
		reader.list(s.root)
		before := reader.requests.Load()
		for _, i := range s.rng.Perm(files) {
			if got, _ := reader.read(at(i)); got != at(i).Name {
				t.Fatalf("the file %d has %q: %v", i, got, reader.failure)
			}
		}
		if requests := reader.requests.Load() - before; requests > files/5 {
			t.Errorf("%d files take %d requests", files, requests)
		}
	})
}

func sortedNames(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprint(prefix, i))
	}
	slices.Sort(names)
	return names
}

func TestSettingBindsAWritebackMountOnceItIsAcknowledged(t *testing.T) {
	written := func(s *scenario, p *program) object.Spot {
		at := object.Spot{Dir: s.root, Name: "file"}
		p.create(at, func(d descriptor) { d.write("old", false) })
		p.syncAll()
		return at
	}
	t.Run("versioning", func(t *testing.T) {
		onWriteback(t, func(t *testing.T, s *scenario, p *program) {
			at := written(s, p)
			must(t, errorOf(s.admin.SetVersioning(t.Context(), bucket, true)))
			p.open(at, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write("new", false) })
			p.syncAll()
			page, err := s.admin.Versions(t.Context(), bucket, api.ListOptions{})
			if must(t, errors.Join(err, p.failure)); len(page.Versions) != 2 {
				t.Errorf("the overwrite has left %d versions", len(page.Versions))
			}
		})
	})
	t.Run("quota", func(t *testing.T) {
		onWriteback(t, func(t *testing.T, s *scenario, p *program) {
			must(t, errorOf(s.admin.SetQuota(t.Context(), bucket, api.Quota{}))) // the mount would keep its part of that
			written(s, p)
			must(t, errorOf(s.admin.SetQuota(t.Context(), bucket, api.Quota{Files: 1})))
			_, err := p.core.Make(p.ctx, object.Spot{Dir: s.root, Name: "more"}, api.NewNode{Type: api.Type(object.TypeRegular)})
			if !object.IsKind(err, object.KindQuota) {
				t.Errorf("a create beyond the quota returns %v", err)
			}
		})
	})
}

func TestSettingFollowsTheCallsThatHaveReturned(t *testing.T) {
	t.Run("versioning", func(t *testing.T) {
		onWriteback(t, func(t *testing.T, s *scenario, p *program) {
			must(t, errorOf(s.admin.SetVersioning(t.Context(), bucket, true)))
			at := object.Spot{Dir: s.root, Name: "file"}
			p.create(at, func(d descriptor) { d.write("first", false) })
			p.syncAll()
			for _, text := range []string{"second", "third"} {
				p.open(at, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write(text, false) })
			}
			must(t, errorOf(s.admin.SetVersioning(t.Context(), bucket, false)))
			p.syncAll()
			page, err := s.admin.Versions(t.Context(), bucket, api.ListOptions{})
			if must(t, errors.Join(err, p.failure)); len(page.Versions) != 3 {
				t.Errorf("three writes have left %d versions", len(page.Versions))
			}
		})
	})
	t.Run("quota", func(t *testing.T) {
		onWriteback(t, func(t *testing.T, s *scenario, p *program) {
			must(t, errorOf(s.admin.SetQuota(t.Context(), bucket, api.Quota{})))
			for i := range 10 {
				p.create(object.Spot{Dir: s.root, Name: fmt.Sprint("file", i)}, func(d descriptor) { d.write("text", false) })
			}
			must(t, errorOf(s.admin.SetQuota(t.Context(), bucket, api.Quota{Files: 1})))
			p.syncAll()
			must(t, p.failure)
		})
	})
}

// A node hashes large contents while it stores them, and reads one request after another into the same memory.
func TestQueuedFilesKeepTheirContentsAndETags(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		contents := map[string][]byte{}
		for i, size := range []int{600 << 10, 100, 300 << 10, 20 << 10, 500 << 10, 700 << 10, 400 << 10} {
			name, data := fmt.Sprint(i), make([]byte, size)
			rand.NewChaCha8([32]byte{byte(i)}).Read(data)
			contents[name] = data
			p.create(object.Spot{Dir: s.root, Name: name}, func(d descriptor) { d.write(string(data), false) })
			if queued, _ := p.core.Pipeline.Queued(s.root); queued == 0 && i > 0 {
				t.Fatalf("%d bytes were not queued", size)
			}
			if i%2 == 0 {
				p.syncAll()
			}
		}
		must(t, p.failure)
		for name, want := range contents {
			r, err := s.admin.Get(t.Context(), bucket, name, api.GetOptions{})
			must(t, err)
			got, err := io.ReadAll(r)
			must(t, errors.Join(err, r.Close()))
			if etag := fmt.Sprintf("%x", md5.Sum(want)); !bytes.Equal(got, want) || !strings.Contains(r.ETag, etag) {
				t.Errorf("%s has the ETag %s, want %s; its content is equal: %t", name, r.ETag, etag, bytes.Equal(got, want))
			}
		}
	})
}

// The program knows its names, and lists nothing. They lie beyond the pages that its lookups alone would bring.
func TestChangesInALargeDirectoryComeToBeQueued(t *testing.T) {
	need.Long(t)
	const files, changes = 6000, 300
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		names := sortedNames("", files)
		for _, name := range names {
			p.create(object.Spot{Dir: s.root, Name: name}, func(d descriptor) { d.write("", false) })
		}
		p.syncAll()
		must(t, p.failure)
		for i, c := range []struct {
			name   string
			change func(p *program, at object.Spot)
		}{
			{"unlink", func(p *program, at object.Spot) { p.find(at); p.unlink(at) }},
			{"overwrite", func(p *program, at object.Spot) {
				p.open(at, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write("text", false) })
			}},
			{"rename", func(p *program, at object.Spot) {
				to := object.Spot{Dir: at.Dir, Name: at.Name + "-moved"}
				p.find(at)
				p.find(to)
				p.rename(at, to)
			}},
			{"create", func(p *program, at object.Spot) {
				at.Name += "-new"
				p.find(at)
				p.create(at, func(d descriptor) { d.write("text", false) })
			}},
		} {
			must(t, wait.Sleep(t.Context(), 2*time.Minute)) // the last mount's work ends, and the leader forgets its recalls
			q := s.newProgram(s.mount(c.name, true, s.users[1]))
			before := q.requests.Load()
			for _, name := range names[files-(i+1)*changes:][:changes] {
				c.change(q, object.Spot{Dir: s.root, Name: name})
			}
			q.syncAll()
			requests := q.requests.Load() - before
			q.unmount()
			if t.Logf("%s: %d requests", c.name, requests); q.failure != nil || requests > changes/3 {
				t.Errorf("%s of %d files takes %d requests: %v", c.name, changes, requests, q.failure)
			}
		}
	})
}

// Each snapshot recalls a claimed directory with all its pages, as each round of a mirror does.
func TestNewFilesOfALargeDirectoryAreNotClaimedOneByOne(t *testing.T) {
	need.Long(t)
	const files, rounds, perRound = 6000, 20, 10
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		for _, name := range sortedNames("", files) {
			p.create(object.Spot{Dir: s.root, Name: name}, func(d descriptor) { d.write("", false) })
		}
		p.syncAll()
		before := p.changes.Load()
		for round := range rounds {
			must(t, errorOf(s.admin.CreateSnapshot(t.Context(), bucket, fmt.Sprint(round))))
			for i := range perRound {
				p.closeFile(place{dir: s.root}, files+round*perRound+i)
			}
		}
		p.syncAll()
		// A file costs a create and a write, as without --writeback, and a round may make a few claims.
		if changes := p.changes.Load() - before; p.failure != nil || changes > rounds*(2*perRound+4) {
			t.Errorf("%d files take %d requests that change: %v", rounds*perRound, changes, p.failure)
		}

		// A file that keeps being changed is worth its claim, long before all pages are there.
		must(t, errorOf(s.admin.CreateSnapshot(t.Context(), bucket, "last")))
		log := object.Spot{Dir: s.root, Name: "log"}
		p.find(log)
		p.create(log, func(d descriptor) {
			for range 5 {
				d.write("text", false)
			}
		})
		if p.failure != nil || p.core.Pipeline.IsIdle() {
			t.Errorf("the fifth write of a new file is not queued: %v", p.failure)
		}
	})
}

// The files of a split directory live apart from most of their names, so the event of a removal does not say
// whether it was the last one.
func TestIdleMountThatKnowsTheFilesLeavesTheirRemovalQueued(t *testing.T) {
	need.Long(t)
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, splits: true, rng: rand.New(rand.NewPCG(1, 0))}
		s.startCluster()
		p, idle := s.newProgram(s.mount("writer", true, s.users[1])), s.newProgram(s.mount("idle", false, s.users[1]))
		defer p.unmount()
		defer idle.unmount()
		dir, names := p.makePlace(place{dir: s.root}, "dir").dir, sortedNames("", 500)
		p.syncAll()
		s.split(dir)
		for _, name := range names {
			p.create(object.Spot{Dir: dir, Name: name}, func(d descriptor) { d.write("text", false) })
		}
		p.syncAll()
		idle.find(object.Spot{Dir: s.root, Name: "dir"})
		for _, name := range names {
			idle.find(object.Spot{Dir: dir, Name: name})
		}
		must(t, wait.Sleep(t.Context(), 2*time.Minute)) // the leaders forget those recalls
		before, asked := p.requests.Load(), idle.requests.Load()
		p.list(dir)
		for _, name := range names {
			p.unlink(object.Spot{Dir: dir, Name: name})
			must(t, wait.Sleep(t.Context(), 4*time.Millisecond))
		}
		p.syncAll()
		must(t, errors.Join(p.failure, idle.failure))
		if idle.requests.Load() == asked {
			t.Error("the idle mount has not asked whether the files are gone")
		}
		if requests := p.requests.Load() - before; requests > int64(len(names))/10 {
			t.Errorf("removing %d files takes %d requests", len(names), requests)
		}
	})
}
