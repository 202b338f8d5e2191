package simulate

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// enableLocks gives the bucket object lock, without a default retention.
func (s *scenario) enableLocks() {
	node, ctx := s.cluster.Nodes[0].Store(), s.t.Context()
	must(s.t, errors.Join(node.SetVersioning(ctx, bucket, true), node.SetLocks(ctx, bucket, replication.Retention{})))
}

// relock changes the object lock of the file with a name in the bucket's root.
func (s *scenario) relock(name string, retain *object.Retention, hold *bool) {
	n, err := s.admin.Lookup(s.t.Context(), s.root, name)
	must(s.t, err)
	must(s.t, s.cluster.Nodes[0].Store().Relock(s.t.Context(), n.ID, retain, hold))
}

// expectUnwritable fails unless a file can be read, but neither opened for writing nor truncated.
func (p *program) expectUnwritable(t *testing.T, at object.Spot, content string) {
	t.Helper()
	ino := p.lookup(at)
	for _, flags := range []uint32{syscall.O_WRONLY, syscall.O_RDWR | syscall.O_APPEND, syscall.O_RDONLY | syscall.O_TRUNC} {
		if _, err := p.core.BeginOpen(p.ctx, ino, flags); !object.IsKind(err, object.KindPermission) {
			t.Errorf("opening %s with the flags %#o: %v", at.Name, flags, err)
		}
	}
	_, err := p.core.SetAttr(p.ctx, p, ino, client.AttrChange{SetAttr: api.SetAttr{Size: new(int64(0))}})
	if !object.IsKind(err, object.KindPermission) {
		t.Errorf("truncating %s: %v", at.Name, err)
	}
	if got, _ := p.read(at); got != content {
		t.Errorf("%s has %q: %v", at.Name, got, p.failure)
	}
}

func TestLockedFileCannotBeOpenedForWriting(t *testing.T) {
	inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
		s.enableLocks()
		p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
		defer p.unmount()
		held, retained := object.Spot{Dir: s.root, Name: "held"}, object.Spot{Dir: s.root, Name: "retained"}
		for _, at := range []object.Spot{held, retained} { // the mount has their delegation, and with writeback their claims
			p.create(at, func(d descriptor) { d.write("old", false) })
			p.open(at, syscall.O_WRONLY, func(d descriptor) { d.write("old", false) })
		}
		s.relock(held.Name, nil, new(true))
		s.relock(retained.Name, &object.Retention{Mode: object.Compliance, Until: time.Now().Add(time.Minute).UnixNano()}, nil)
		for _, neighbor := range []string{"a", "b"} { // and gets the directory's again
			p.expectUnwritable(t, held, "old")
			p.expectUnwritable(t, retained, "old")
			time.Sleep(10 * time.Second)
			p.create(object.Spot{Dir: s.root, Name: neighbor}, func(d descriptor) { d.write("x", false) })
		}

		s.relock(held.Name, nil, new(false))
		time.Sleep(time.Minute)
		for _, at := range []object.Spot{held, retained} {
			p.open(at, syscall.O_WRONLY, func(d descriptor) { d.write("new", true) })
		}
		must(t, p.failure)
	})
}

func TestReaderCannotOpenAFileForWriting(t *testing.T) {
	for name, role := range map[string]api.Grant{"of the bucket": {Bucket: bucket, Role: "read"}, "of all buckets": {Bucket: "*", Role: "read"}} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
				ctx := t.Context()
				must(t, errorOf(s.admin.Put(ctx, bucket, "file", strings.NewReader("old"), api.PutOptions{})))
				must(t, errors.Join(s.admin.AddUser(ctx, "reader"), s.admin.Grant(ctx, "reader", role)))
				key, err := s.admin.AddKey(ctx, "reader", "")
				must(t, err)
				p := s.newProgram(s.mount("reader", writeback, key))
				defer p.unmount()
				p.expectUnwritable(t, object.Spot{Dir: s.root, Name: "file"}, "old")
			})
		})
	}
}
