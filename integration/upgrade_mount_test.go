package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	mountLoadBucket = "files"
	mountLoadPace   = 250 * time.Millisecond // between two files of one mount
)

// mountLoad writes numbered files into its own directory of a mount until it is stopped. It appends
// each number to a journal, whose descriptor stays open the whole time.
type mountLoad struct {
	name  string // of the directory
	root  string // the mount point
	files atomic.Int64
	stop  func() // returns when the writer has ended; may be called again
}

func startMountLoad(t *testing.T, name string, m *harness.Mount) *mountLoad {
	t.Helper()
	return startPacedMountLoad(t, name, m, mountLoadPace)
}

func startPacedMountLoad(t *testing.T, name string, m *harness.Mount, pace time.Duration) *mountLoad {
	t.Helper()
	l := &mountLoad{name: name, root: m.Dir}
	check(t, os.Mkdir(filepath.Join(l.root, name), 0o755))
	journal, err := os.OpenFile(filepath.Join(l.root, name, "journal"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	check(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := errors.Join(l.run(ctx, journal, pace), journal.Close()); err != nil {
			t.Errorf("%s mount: %v", name, err)
		}
	})
	l.stop = func() { cancel(); writer.Wait() }
	t.Cleanup(l.stop)
	return l
}

func (l *mountLoad) run(ctx context.Context, journal *os.File, interval time.Duration) error {
	for pace := time.Tick(interval); ; l.files.Add(1) {
		select {
		case <-ctx.Done():
			return nil
		case <-pace:
		}
		i := l.files.Load()
		temporary := filepath.Join(l.root, l.name+".tmp")
		if err := os.WriteFile(temporary, l.content(i), 0o644); err != nil {
			return err
		}
		if err := os.Rename(temporary, filepath.Join(l.root, l.key(i))); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(journal, i); err != nil {
			return err
		}
		if err := journal.Sync(); err != nil {
			return err
		}
	}
}

func (l *mountLoad) key(i int64) string { return fmt.Sprintf("%s/%d", l.name, i) }

// content alternates between an inline file and a chunked one.
func (l *mountLoad) content(i int64) []byte {
	return seededBytes(l.key(i), []int{100, 20_000}[i%2])
}

// awaitProgress returns when each load has written files of both sizes from start to end after the
// call.
func awaitProgress(t *testing.T, loads []*mountLoad) {
	t.Helper()
	goals := make([]int64, len(loads))
	for i, l := range loads {
		goals[i] = l.files.Load() + 3
	}
	for i, l := range loads {
		eventually(t, "writes through the "+l.name+" mount", func() bool { return l.files.Load() >= goals[i] || t.Failed() })
	}
	if t.Failed() {
		t.FailNow()
	}
}

// verifyVisibleTo reads this mount's two newest files through the other mount, and checks
// close-to-open consistency in the same direction.
func (l *mountLoad) verifyVisibleTo(t *testing.T, other *mountLoad) {
	t.Helper()
	awaitName := func(key string) string { // a new name may take a second to appear
		path := filepath.Join(other.root, key)
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
			_, err := os.Stat(path)
			return err
		}))
		return path
	}
	written := l.files.Load()
	for i := written - 2; i < written; i++ {
		wantFileBytes(t, awaitName(l.key(i)), l.content(i))
	}

	// The other mount caches the file. Two separate overwrites are then published as one draft.
	key := l.name + "/overwritten"
	want := seededBytes(fmt.Sprint(key, written), 200_000)
	check(t, os.WriteFile(filepath.Join(l.root, key), want, 0o644))
	wantFileBytes(t, awaitName(key), want)
	patchFile(t, filepath.Join(l.root, key), want, 10, 150_000)
	wantFileBytes(t, awaitName(key), want)
}

// verifyFiles reads the files that are complete so far from a node.
func (l *mountLoad) verifyFiles(t *testing.T, n *harness.Node) {
	t.Helper()
	wantNumberedObjects(t, n, mountLoadBucket, l.files.Load(), l.key, l.content)
}

// wantNumberedObjects reads the objects 0 to count-1 from a node, several at a time.
func wantNumberedObjects(t *testing.T, n *harness.Node, bucket string, count int64, key func(int64) string, content func(int64) []byte) {
	t.Helper()
	c := client(t, n, api.ClientOptions{})
	var reads errgroup.Group
	reads.SetLimit(8)
	for i := range count {
		reads.Go(func() error {
			r, err := c.Get(t.Context(), bucket, key(i), api.GetOptions{})
			if err == nil {
				wantStream(t, bucket+"/"+key(i), r, content(i))
			}
			return err
		})
	}
	check(t, reads.Wait())
}

// verifyStored reads every acknowledged write from a node. The load must be stopped.
func (l *mountLoad) verifyStored(t *testing.T, n *harness.Node) {
	t.Helper()
	l.verifyFiles(t, n)
	var journal bytes.Buffer
	for i := range l.files.Load() {
		fmt.Fprintln(&journal, i)
	}
	wantObjectBytes(t, client(t, n, api.ClientOptions{}), mountLoadBucket, l.name+"/journal", journal.Bytes())
}

// patchFile overwrites a few bytes at each offset, both in the file and in content.
func patchFile(t *testing.T, path string, content []byte, offsets ...int) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	check(t, err)
	defer f.Close()
	for _, offset := range offsets {
		copy(content[offset:], patchText)
		_, err := f.WriteAt([]byte(patchText), int64(offset))
		check(t, err)
	}
	check(t, f.Close())
}

const patchText = "overwritten in place"
