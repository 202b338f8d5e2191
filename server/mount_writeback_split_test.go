package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// narrowLink is a mount's backend behind a proxy that refuses requests with over narrowBytes of
// content. It can also hold the request that creates a file "last" until the mount gets a recall.
type narrowLink struct {
	fs.Backend
	logClient
	hold atomic.Pointer[heldRequest]
}

// logClient nests the client, so that the methods of the Backend take precedence.
type logClient struct{ *api.Client }

const narrowBytes = 1000

type heldRequest struct {
	arrived  chan struct{}
	released context.Context
	arrive   func()
	release  func()
}

func (l *narrowLink) ApplyLog(ctx context.Context, log api.Log) (*api.LogApplied, error) {
	size := log.Padding
	for _, step := range log.Steps {
		size += step.Size
	}
	if size > narrowBytes {
		return nil, errors.Join(api.ErrNoVerdict, rest.TooLarge(narrowBytes))
	}
	if h := l.hold.Load(); h != nil && slices.ContainsFunc(log.Steps, func(s api.Step) bool { return s.Name == "last" }) {
		h.arrive()
		<-h.released.Done()
	}
	return l.Client.ApplyLog(ctx, log)
}

func (l *narrowLink) RenewDelegations(ctx context.Context, near object.InodeID, r api.DelegationRenewal) (*api.DelegationsRenewed, error) {
	resp, err := l.Client.RenewDelegations(ctx, near, r)
	if h := l.hold.Load(); h != nil && err == nil && len(resp.Recalls) > 0 {
		h.release()
	}
	return resp, err
}

func TestSplitLogShowsNoRemovedName(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f, mountDir := newFixture(t, Options{}), t.TempDir()
	_, err := f.client.CreateBucket(t.Context(), "box", "")
	check(t, err)
	client, err := api.NewClient([]string{f.addr}, api.ClientOptions{})
	check(t, err)
	defer client.Close()
	link := &narrowLink{Backend: fs.NewBackend(client), logClient: logClient{client}}
	m, err := fs.Mount(t.Context(), fs.Options{Backend: link, Bucket: "box", Dir: mountDir, Writeback: true})
	check(t, err)
	defer func() { check(t, m.Unmount()) }()

	newDir := func() string {
		_, err := os.ReadDir(mountDir)
		check(t, err)
		dir, err := os.MkdirTemp(mountDir, "")
		check(t, errors.Join(err, os.WriteFile(dir+"/reserves-ids", nil, 0o644), m.Sync(t.Context())))
		return dir
	}
	// attempt splits the log between the calls that make the name "gone" and the one that removes it.
	attempt := func(create, remove func(dir string) error) error {
		dir := newDir()
		half := []byte(strings.Repeat("x", narrowBytes*2/3))
		check(t, errors.Join(create(dir), os.WriteFile(dir+"/first", half, 0o644), os.WriteFile(dir+"/last", half, 0o644), remove(dir)))

		h := &heldRequest{arrived: make(chan struct{})}
		h.arrive = sync.OnceFunc(func() { close(h.arrived) })
		h.released, h.release = context.WithCancel(t.Context())
		link.hold.Store(h)
		var syncErr error
		synced := make(chan struct{})
		go func() { syncErr = m.Sync(t.Context()); close(synced) }()
		defer func() { h.release(); <-synced; check(t, syncErr) }()
		select {
		case <-h.arrived:
		case <-synced:
			return errors.New("the calls were not queued")
		}
		r, err := f.client.Get(t.Context(), "box", filepath.Base(dir)+"/gone", api.GetOptions{})
		if err == nil {
			return errors.Join(errors.New("another client reads a name that the mount has removed"), r.Close())
		} else if object.IsKind(err, object.KindNotFound) {
			return nil
		}
		return err
	}
	create := func(dir string) error { return os.WriteFile(dir+"/gone", []byte("x"), 0o644) }
	unlink := func(dir string) error { return os.Remove(dir + "/gone") }
	for name, calls := range map[string][2]func(dir string) error{
		"create and unlink": {create, unlink},
		"create and rename": {create, func(dir string) error { return os.Rename(dir+"/gone", dir+"/new") }},
		"rename and unlink": {func(dir string) error {
			return errors.Join(os.WriteFile(dir+"/old", []byte("x"), 0o644), os.Rename(dir+"/old", dir+"/gone"))
		}, unlink},
	} {
		// A mount that stalls beyond its lease is overtaken, so one success must do.
		if err := harness.Poll(t.Context(), time.Minute, func() error { return attempt(calls[0], calls[1]) }); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	t.Log("a series of renames that is longer than a request")
	name := newDir() + "/file"
	check(t, os.WriteFile(name+"0", nil, 0o644))
	for i := range api.MaxLogSteps {
		check(t, os.Rename(fmt.Sprint(name, i), fmt.Sprint(name, i+1)))
	}
	check(t, m.Sync(t.Context()))
}
