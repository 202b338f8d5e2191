package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The mount runs in this process, so that the race detector sees its queue. Programs work in
// parallel, and another client recalls their directories by reading.
func TestWritebackWithParallelPrograms(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f, mountDir, seed := newFixture(t, Options{}), t.TempDir(), testrand.Seed(t)
	_, err := f.client.CreateBucket(t.Context(), "box", "")
	check(t, err)
	client, err := api.NewClient([]string{f.addr}, api.ClientOptions{})
	check(t, err)
	defer client.Close()
	m, err := fs.Mount(t.Context(), fs.Options{Backend: fs.NewBackend(client), Bucket: "box", Dir: mountDir, Writeback: true})
	check(t, err)
	defer func() { check(t, m.Unmount()) }()

	programs := make([]*queueingProgram, 4)
	var group errgroup.Group
	for i := range programs {
		p := &queueingProgram{ctx: t.Context(), other: f.client, mountDir: mountDir, dir: fmt.Sprint("program", i),
			rng: rand.New(rand.NewPCG(seed, uint64(i))), files: map[string]string{}}
		programs[i] = p
		group.Go(func() error { return p.run(machine.Size(80, 5000)) })
	}
	check(t, group.Wait())
	check(t, m.Sync(t.Context()))
	for _, p := range programs {
		for key := range p.files {
			check(t, p.compare(key))
		}
	}
}

// queueingProgram changes a tree of its own at random, and knows what it must contain.
type queueingProgram struct {
	ctx      context.Context
	other    *api.Client
	rng      *rand.Rand
	mountDir string
	dir      string            // the key of the directory that it works in
	files    map[string]string // content by key; "" once removed
}

func (p *queueingProgram) local(key string) string { return filepath.Join(p.mountDir, key) }

func (p *queueingProgram) run(steps int) error {
	err := os.Mkdir(p.local(p.dir), 0o755)
	for i := 0; i < steps && err == nil; i++ {
		key, content := path.Join(p.dir, fmt.Sprint("file", p.rng.IntN(6))), strings.Repeat(fmt.Sprint(i, " "), 1+p.rng.IntN(50))
		switch choice := p.rng.IntN(16); {
		case choice == 0:
			p.dir = path.Join(p.dir[:strings.IndexByte(p.dir+"/", '/')], fmt.Sprint("dir", i))
			err = os.Mkdir(p.local(p.dir), 0o755)
		case choice == 1 && len(p.files) > 0:
			keys := slices.Sorted(maps.Keys(p.files))
			key = keys[p.rng.IntN(len(keys))]
			// The first read differs only if a stall has ended the mount's lease.
			err = harness.Poll(p.ctx, time.Minute, func() error { return p.compare(key) })
		case choice == 2:
			err = p.writeSynced(key, content)
		case choice < 6: // replace it, as an editor does
			p.files[key], p.files[key+".new"] = content, ""
			err = errors.Join(os.WriteFile(p.local(key+".new"), []byte(content), 0o644), os.Rename(p.local(key+".new"), p.local(key)))
		case p.files[key] != "":
			p.files[key], err = "", os.Remove(p.local(key))
		default:
			p.files[key], err = content, os.WriteFile(p.local(key), []byte(content), 0o644)
		}
	}
	return err
}

// writeSynced writes a file, and checks by inode ID, which recalls nothing, that fsync stored it.
func (p *queueingProgram) writeSynced(key, content string) error {
	file, err := os.Create(p.local(key))
	if err != nil {
		return err
	}
	var st syscall.Stat_t
	_, err = file.WriteString(content)
	if err := errors.Join(err, file.Sync(), syscall.Fstat(int(file.Fd()), &st), file.Close()); err != nil {
		return err
	}
	p.files[key] = content
	n, err := p.other.GetAttr(p.ctx, object.InodeID(st.Ino))
	if err == nil && n.Size != int64(len(content)) {
		err = fmt.Errorf("%s has %d bytes after fsync, want %d", key, n.Size, len(content))
	}
	return err
}

// compare reads a key through the other client.
func (p *queueingProgram) compare(key string) error {
	var got []byte
	r, err := p.other.Get(p.ctx, "box", key, api.GetOptions{})
	if err == nil {
		got, err = io.ReadAll(r)
		err = errors.Join(err, r.Close())
	}
	if want := p.files[key]; object.IsKind(err, object.KindNotFound) != (want == "") || string(got) != want {
		return fmt.Errorf("another client reads %q from %s, want %q: %v", got, key, want, err)
	}
	return nil
}
