package watch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// session changes the bucket "box" while Run watches it.
type session struct {
	testnode.Node
	changes chan Change // closed when Run has returned err
	err     error
}

// start watches a prefix through a client, and waits until that is ready.
func start(n testnode.Node, client *api.Client, prefix string, maxNames int) *session {
	s := &session{Node: n, changes: make(chan Change, 1<<16)}
	ctx, cancel := context.WithTimeout(n.Context(), 2*time.Minute)
	go func() {
		defer close(s.changes)
		s.err = Run(ctx, client, remote.Location{Bucket: "box", Key: prefix}, Options{maxNames, slog.New(slog.DiscardHandler)}, func(c Change) error {
			s.changes <- c
			return nil
		})
	}()
	n.Cleanup(func() { cancel(); s.end() })
	s.expect(strings.TrimSpace("ready " + prefix))
	return s
}

// expect checks the next changes. An extra one fails the expectation that follows.
func (s *session) expect(lines ...string) {
	s.Helper()
	for _, want := range lines {
		c, ok := <-s.changes
		if !ok {
			s.Fatalf("it ended with %v before %q", s.err, want)
		}
		if got := strings.TrimSpace(fmt.Sprint(c.Kind, " ", c.Key, " ", c.OldKey)); got != want {
			s.Fatalf("got %q, want %q", got, want)
		}
	}
}

func (s *session) end() error {
	for range s.changes {
	}
	return s.err
}

func (s *session) must(_ any, err error) {
	s.Helper()
	s.Check(err)
}

func (s *session) inode(key string) object.InodeID {
	s.Helper()
	n, err := s.Client.Resolve(s.Context(), "box", strings.TrimSuffix(key, "/"))
	s.Check(err)
	return n.ID
}

func (s *session) write(key string) {
	s.Helper()
	_, _, err := s.Client.Append(s.Context(), s.inode(key), strings.NewReader("x"), api.WriteOptions{Size: 1})
	s.Check(err)
}

func (s *session) rename(from, to string) {
	s.Helper()
	s.Check(s.Client.RenameObject(s.Context(), "box", from, api.Target{Bucket: "box", Key: api.Name(to)}))
}

func (s *session) delete(key string) {
	s.Helper()
	s.Check(s.Client.Delete(s.Context(), "box", key, api.Conditions{}))
}

// eachKind makes every kind of change in a bucket that has "old/file".
func (s *session) eachKind() {
	ctx := s.Context()
	s.Put("other", "unseen")
	s.Put("box", "a/b/new")
	s.expect("created a/", "created a/b/", "created a/b/new")
	s.Put("box", "a/b/new")
	s.expect("modified a/b/new")
	s.write("old/file")
	s.expect("modified old/file")
	s.must(s.Client.SetAttr(ctx, s.inode("old/file"), api.SetAttr{Mode: new(uint32(0o600))}))
	s.expect("attributes old/file")
	s.Check(s.Client.SetXattr(ctx, s.inode("old/"), "user.a", []byte("b"), false, false))
	s.expect("attributes old/")
	s.must(s.Client.SetAttr(ctx, s.inode("old/file"), api.SetAttr{Atime: new(int64(1))})) // is not reported
	s.rename("old/file", "old/moved")
	s.expect("renamed old/moved old/file")
	s.rename("old/moved", "a/b/new")
	s.expect("renamed a/b/new old/moved")
	s.rename("a/b/", "old/c/")
	s.expect("renamed old/c/ a/b/", "removed a/")
	s.must(s.Client.Link(ctx, s.inode("old/c/new"), s.inode(""), "link"))
	s.expect("created link")
	s.write("link")
	s.expect("modified old/c/new", "modified link")
	s.delete("link")
	s.expect("removed link")
	s.Put("box", "last")
	s.expect("created last")
}

func TestEachKindOfChangeIsReported(t *testing.T) {
	for _, versioning := range []bool{false, true} {
		t.Run(fmt.Sprint("versioning=", versioning), func(t *testing.T) {
			n := testnode.New(t)
			if versioning {
				_, err := n.Client.SetVersioning(t.Context(), "box", true)
				n.Check(err)
			}
			n.Put("box", "old/", "old/file")
			start(n, n.Client, "", 100).eachKind()
		})
	}
}

func TestReadRoleOnOneBucketSuffices(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	n, node := testnode.Start(t, "", server.Options{RequireAuth: true})
	root, err := auth.EnsureRoot(ctx, node, nil, t.TempDir())
	n.Check(err)
	n = n.As(api.Credentials{AccessKey: root.ID, SecretKey: root.Secret})
	for _, bucket := range []string{"box", "other"} {
		_, err := n.Client.CreateBucket(ctx, bucket, "")
		n.Check(err)
	}
	n.Check(n.Client.AddUser(ctx, "ana"))
	key, err := n.Client.AddKey(ctx, "ana", "")
	n.Check(err)
	n.Check(n.Client.Grant(ctx, "ana", api.Grant{Bucket: "box", Role: "read"}))
	n.Put("box", "old/", "old/file")
	for m := node.LabelMarks(); (m.All || !m.Started) && wait.Sleep(ctx, 10*time.Millisecond) == nil; { // or a gap follows
		m = node.LabelMarks()
	}

	s := start(n, n.As(key).Client, "", 100)
	s.eachKind()
	if err := Run(ctx, n.As(key).Client, remote.Location{Bucket: "other"}, Options{}, nil); !object.IsKind(err, object.KindPermission) {
		t.Errorf("another bucket: %v", err)
	}
	n.Check(n.Client.Grant(ctx, "ana", api.Grant{Bucket: "box", Role: "none"}))
	if err := s.end(); !object.IsKind(err, object.KindPermission) {
		t.Errorf("without the role: %v", err)
	}
}

func TestOnlyThePrefixIsReported(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "1", "2", "3", "4", "5", "6", "7", "out/", "out/d/f")
	s := start(n, n.Client, "a/in", 6) // the names outside do not count
	s.Put("box", "a/", "a/i", "a/other", "a/in.txt")
	s.expect("created a/in.txt")
	s.rename("out/", "a/in/")
	s.expect("created a/in/", "created a/in/d/", "created a/in/d/f")
	s.rename("a/in.txt", "a/gone")
	s.expect("removed a/in.txt")
	s.rename("a/", "b/")
	s.expect("removed a/in/")
	s.write("b/in/d/f")
	s.rename("b/", "a/")
	s.expect("created a/in/", "created a/in/d/", "created a/in/d/f")
}

func TestFileAndDirectoryOfOneNameAreDistinguished(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "a", "a/f", "b", "b/f", "odd//\xc3\xa4")
	s := start(n, n.Client, "", 100)
	s.rename("a/", "c/")
	s.expect("renamed c/ a/")
	s.rename("b", "d")
	s.expect("renamed d b")
	s.Put("box", "a", "b/f")
	s.expect("modified a", "modified b/f")
	s.rename("odd//ä", "e")
	s.expect("renamed e odd//ä")
}

func TestNamesBeyondTheLimitEndTheWatch(t *testing.T) {
	n := testnode.New(t)
	s := start(n, n.Client, "", 2)
	for _, key := range []string{"a", "b", "c"} { // removed names free their place
		s.Put("box", key)
		s.expect("created " + key)
		s.delete(key)
		s.expect("removed " + key)
	}
	s.Put("box", "a", "b", "c")
	if err := s.end(); err == nil || !strings.Contains(err.Error(), "more than the 2 files") {
		t.Error(err)
	}
}

func TestMissingBucketAndFailedReportEndTheWatch(t *testing.T) {
	n := testnode.New(t)
	full := object.Errorf(object.KindUnavailable, "not a reason to reconnect")
	if err := Run(t.Context(), n.Client, remote.Location{Bucket: "box"}, Options{}, func(Change) error { return full }); !errors.Is(err, full) {
		t.Errorf("a failed report: %v", err)
	}
	if err := Run(t.Context(), n.Client, remote.Location{Bucket: "none"}, Options{}, nil); !object.IsKind(err, object.KindBucketNotFound) {
		t.Errorf("a missing bucket: %v", err)
	}
	s := start(n, n.Client, "", 100)
	n.Check(n.Client.DeleteBucket(t.Context(), "box"))
	if err := s.end(); !object.IsKind(err, object.KindBucketNotFound) {
		t.Errorf("a deleted bucket: %v", err)
	}
}

func TestBrokenStreamIsReportedOnceTheIndexIsRebuilt(t *testing.T) {
	n := testnode.New(t)
	up, fail := context.WithCancel(t.Context())
	defer fail()
	var refused atomic.Int32
	var recovered atomic.Bool
	failing := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		switch {
		case recovered.Load():
			node.ServeHTTP(w, r)
		case up.Err() != nil:
			refused.Add(1)
			panic(http.ErrAbortHandler)
		default:
			ctx, cancel := context.WithCancel(r.Context())
			defer context.AfterFunc(up, cancel)()
			node.ServeHTTP(w, r.WithContext(ctx))
		}
	})
	client, err := api.NewClient([]string{failing.Addr}, api.ClientOptions{Retries: -1})
	n.Check(err)
	defer client.Close()
	s := start(n, client, "", 100)
	deadline, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for fail(); refused.Load() < 3 && len(s.changes) == 0; { // it keeps trying
		n.Check(wait.Sleep(deadline, 10*time.Millisecond))
	}
	s.Put("box", "unseen/file")
	recovered.Store(true)
	s.expect("missed")
	s.write("unseen/file")
	s.expect("modified unseen/file")
}
