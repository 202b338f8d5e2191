package simulate

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// acceptedChanges are the ways in which a file with the content "old" gets unsent data.
var acceptedChanges = map[string]struct {
	flags uint32
	size  int
}{
	"append":    {syscall.O_WRONLY | syscall.O_APPEND, 5000},
	"overwrite": {syscall.O_WRONLY, 5000},
	"draft":     {syscall.O_WRONLY | syscall.O_TRUNC, 10 << 20},
}

// leaveUnsent creates a file with the content "old", opens it and writes to it. It returns the content that
// the file is to have.
func (p *program) leaveUnsent(t *testing.T, at object.Spot, flags uint32, size int) (*client.Handle, []byte) {
	p.create(at, func(d descriptor) { d.write("old", true) })
	o, err := p.core.BeginOpen(p.ctx, p.lookup(at), flags)
	must(t, err)
	h, err := p.core.Open(p.ctx, o, nil)
	must(t, err)
	data, appends := bytes.Repeat([]byte("n"), size), flags&syscall.O_APPEND != 0
	for off := 0; off < size; off += 1 << 20 {
		must(t, errorOf(p.core.Write(p.ctx, h, content.Write{Off: int64(off), Data: data[off:min(size, off+1<<20)], Append: appends})))
	}
	time.Sleep(time.Second) // for the spill
	if appends {
		return h, append([]byte("old"), data...)
	}
	return h, data
}

// expectStored compares a version of a key. "" is the current one.
func (s *scenario) expectStored(key, version string, want []byte) {
	s.t.Helper()
	r, err := s.admin.Get(s.t.Context(), bucket, key, api.GetOptions{Version: version})
	must(s.t, err)
	defer r.Close()
	got, err := io.ReadAll(r)
	if must(s.t, err); !bytes.Equal(got, want) {
		s.t.Errorf("%s %s has %d bytes, %.10q, want %d, %.10q", key, version, len(got), got, len(want), want)
	}
}

func TestHoldOnAnOpenFileKeepsBothContents(t *testing.T) {
	inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
		ctx := t.Context()
		s.enableLocks()
		must(t, errorOf(s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 1 << 30})))
		p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
		defer p.unmount()
		for name, c := range acceptedChanges {
			h, want := p.leaveUnsent(t, object.Spot{Dir: s.root, Name: name}, c.flags, c.size)
			s.relock(name, nil, new(true))
			before, err := s.admin.Versions(ctx, bucket, api.ListOptions{Prefix: name})
			must(t, err)
			held := before.Versions[0].ID

			must(t, errors.Join(p.core.Close(ctx, p, h, owner), p.core.SyncAll(ctx)))
			if _, err := p.core.Write(ctx, h, content.Write{Data: []byte("later")}); !object.IsKind(err, object.KindPermission) {
				t.Errorf("%s: a later write: %v", name, err)
			}
			p.core.Release(h)
			s.expectStored(name, "", want)
			s.expectStored(name, held, []byte("old"))
			if err := s.admin.DeleteVersion(ctx, bucket, name, held); !object.IsKind(err, object.KindPermission) {
				t.Errorf("%s: deleting the held version: %v", name, err)
			}
			after, err := s.admin.Versions(ctx, bucket, api.ListOptions{Prefix: name})
			if must(t, err); len(after.Versions) != len(before.Versions)+1 {
				t.Errorf("%s has %d versions, and had %d", name, len(after.Versions), len(before.Versions))
			}
		}
	})
}

func TestNewQuotaAdmitsWhatWasAccepted(t *testing.T) {
	for name, c := range map[string]struct{ versioned, byTimer, reopened bool }{
		"close": {}, "versions": {versioned: true}, "timer": {byTimer: true}, "another open": {reopened: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
				ctx := t.Context()
				if c.versioned {
					must(t, errorOf(s.admin.SetVersioning(ctx, bucket, true)))
				}
				p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
				defer p.unmount()
				handles, want := map[string]*client.Handle{}, map[string][]byte{}
				for _, name := range []string{"draft", "overwrite", "append"} { // the last is the first that a timer flushes
					handles[name], want[name] = p.leaveUnsent(t, object.Spot{Dir: s.root, Name: name}, acceptedChanges[name].flags, acceptedChanges[name].size)
				}
				must(t, errorOf(s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 1000})))
				if c.byTimer {
					time.Sleep(30 * time.Second)
					s.expectStored("append", "", want["append"])
				}
				for _, name := range slices.Sorted(maps.Keys(handles)) {
					h := handles[name]
					if c.reopened { // the mount learns of the quota before any refusal
						p.open(object.Spot{Dir: s.root, Name: name}, syscall.O_WRONLY, func(descriptor) {})
					}
					must(t, errors.Join(p.core.Close(ctx, p, h, owner), p.core.Sync(ctx, p, h)))
					s.expectStored(name, "", want[name])
					_, err := p.core.Write(ctx, h, content.Write{Data: []byte("later"), Append: true})
					if !errors.Is(err, syscall.EDQUOT) {
						t.Errorf("%s: a later write: %v", name, err)
					}
					p.core.Release(h)
				}
				must(t, p.core.SyncAll(ctx))
			})
		})
	}
}

// limit gives a file a legal hold, or its bucket a quota that the file's unsent data exceeds, or both.
func (s *scenario) limit(name string, hold, quota bool) {
	if hold {
		s.relock(name, nil, new(true))
	}
	if quota {
		must(s.t, errorOf(s.admin.SetQuota(s.t.Context(), bucket, api.Quota{Bytes: 1000})))
	}
}

func TestOutageOfAReadmissionLosesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		hold  bool
		loses func(*http.Request) bool
	}{
		"succession":    {true, func(r *http.Request) bool { return path.Base(r.URL.Path) == "snap" }},
		"room":          {false, func(r *http.Request) bool { return r.URL.Query().Has("room") }},
		"grant":         {false, func(r *http.Request) bool { return path.Base(r.URL.Path) == "room" }},
		"grace's claim": {false, func(r *http.Request) bool { return r.Header.Get(api.HeaderAccepted) != "" }},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
				s.enableLocks()
				p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
				defer p.unmount()
				h, want := p.leaveUnsent(t, object.Spot{Dir: s.root, Name: "file"}, syscall.O_WRONLY, 5000)
				s.limit("file", c.hold, !c.hold)
				p.losing.Store(&c.loses)
				if err := p.core.Close(p.ctx, p, h, owner); !cluster.IsOutage(err) {
					t.Errorf("the close: %v", err)
				}
				released := background(func() error { p.core.Release(h); return nil })
				time.Sleep(time.Minute)
				p.losing.Store(nil)
				<-released
				time.Sleep(time.Minute)
				s.expectStored("file", "", want)
			})
		})
	}
}

func TestHoldAndQuotaTogetherAdmitWhatWasAccepted(t *testing.T) {
	for name, c := range acceptedChanges {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
				s.enableLocks()
				p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
				defer p.unmount()
				h, want := p.leaveUnsent(t, object.Spot{Dir: s.root, Name: name}, c.flags, c.size)
				s.limit(name, true, true)
				must(t, errors.Join(p.core.Close(p.ctx, p, h, owner), p.core.SyncAll(p.ctx)))
				p.core.Release(h)
				s.expectStored(name, "", want)
			})
		})
	}
}

func TestSuccessorReadsAFileThatWasLockedWhileOpen(t *testing.T) {
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		p.enableLocks()
		h := p.reopen(p.closeFile(p.newFile(object.Spot{Dir: p.root, Name: "file"}, "old")), syscall.O_RDWR)
		p.relock("file", nil, new(true))
		p.check(p.kept.Upgrade(p.ctx, client.HandOver))
		p.expect(h, "old")
		p.closeFile(h)
	})
}

func TestSynchronousWriteIsNotReadmitted(t *testing.T) {
	for name, hold := range map[string]bool{"hold": true, "quota": false} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
				s.enableLocks()
				p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
				defer p.unmount()
				at := object.Spot{Dir: s.root, Name: "file"}
				h, _ := p.leaveUnsent(t, at, syscall.O_WRONLY, 0)
				s.limit(at.Name, hold, !hold)
				write := content.Write{Data: make([]byte, 5000), Sync: true}
				written, err := p.core.Write(p.ctx, h, write)
				must(t, err)
				err = p.core.Writer.SyncWrite(p.ctx, p, h, written)
				if hold && !object.IsKind(err, object.KindPermission) || !hold && !object.IsKind(err, object.KindQuota) {
					t.Errorf("the write: %v", err)
				}
				if hold {
					p.expectUnwritable(t, at, "old")
				} else if _, err := p.core.Write(p.ctx, h, content.Write{Data: write.Data}); !errors.Is(err, syscall.EDQUOT) {
					t.Errorf("a later buffered write: %v", err)
				}
				must(t, p.core.Close(p.ctx, p, h, owner))
				p.core.Release(h)
				s.expectStored(at.Name, "", []byte("old"))
			})
		})
	}
}
