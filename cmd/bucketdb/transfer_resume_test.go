package main

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testrand"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	testPartSize = 32 << 10
	testFileSize = 8*testPartSize + 100
)

// resumeSession runs syncs with small parts through a proxy that records and interrupts them.
type resumeSession struct {
	session
	dir, cache string
	proxy      string

	mu        sync.Mutex
	transfers []string           // the numbers of uploaded parts, and the ranges of downloads
	interrupt context.CancelFunc // nil: the sync runs to its end
}

func newResumeSession(t *testing.T) *resumeSession {
	s := &resumeSession{session: newSession(t), dir: t.TempDir(), cache: t.TempDir()}
	node := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: s.node}) }}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		part, span := r.URL.Query().Get("part"), r.Header.Get("Range")
		s.mu.Lock()
		if part+span != "" {
			s.transfers = append(s.transfers, part+span)
		}
		interrupt := s.interrupt
		s.mu.Unlock()
		switch {
		case interrupt != nil && r.Method == http.MethodPost && r.URL.Query().Has("upload"):
			interrupt() // all parts are stored
		case interrupt != nil && span != "":
			whole := httptest.NewRecorder()
			node.ServeHTTP(whole, r)
			for name, values := range whole.Header() {
				w.Header()[name] = values
			}
			w.WriteHeader(whole.Code)
			_, _ = w.Write(whole.Body.Bytes()[:3*testPartSize+10])
			_ = http.NewResponseController(w).Flush()
			for !s.hasCheckpoint(`"synced":98304`) && wait.Sleep(r.Context(), 5*time.Millisecond) == nil {
			}
			interrupt()
		default:
			node.ServeHTTP(w, r)
			return
		}
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(srv.Close)
	s.proxy = srv.URL
	return s
}

func (s *resumeSession) hasCheckpoint(text string) bool {
	files, _ := filepath.Glob(filepath.Join(s.cache, "bucketdb", "sync", "*.json"))
	return slices.ContainsFunc(files, func(name string) bool {
		content, _ := os.ReadFile(name)
		return bytes.Contains(content, []byte(text))
	})
}

// sync runs a sync with --delete, and returns its transfers.
func (s *resumeSession) sync(interrupted bool, from, to string) string {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	s.mu.Lock()
	if s.transfers, s.interrupt = nil, nil; interrupted {
		s.interrupt = cancel
	}
	s.mu.Unlock()
	a := &app{io: streams{err: io.Discard}, env: envOf(map[string]string{"XDG_CACHE_HOME": s.cache})}
	client := clientOf(s.T, s.proxy)
	run := syncer{delete: true, jobLimit: 2, copier: a.syncCopier(client, true)}
	run.copier.partSize = testPartSize
	source, target, err := run.openTrees(ctx, client, from, to)
	if err == nil {
		err = run.run(ctx, source, target)
	}
	if (err != nil) != interrupted || s.hasCheckpoint("") != interrupted {
		s.Fatalf("sync %s %s: %v; a checkpoint exists: %v", from, to, err, s.hasCheckpoint(""))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(slices.Sorted(slices.Values(s.transfers)), " ")
}

func (s *resumeSession) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func TestSyncResumesUpload(t *testing.T) {
	s := newResumeSession(t)
	path, content := filepath.Join(s.dir, "big"), testrand.Bytes(1, testFileSize)
	write := func(modified int64) {
		s.check(os.WriteFile(path, content, 0o640))
		s.check(os.Chtimes(path, time.Time{}, time.Unix(modified, 0)))
	}
	finish := func(want string) {
		t.Helper()
		if got := s.sync(false, s.dir, "bd://box/d"); got != want {
			t.Errorf("uploaded parts %q, want %q", got, want)
		}
		left, err := s.client.Uploads(t.Context(), "box", "", "", 0)
		if same := s.ok("cat", "box/d/big") == string(content); !same || err != nil || len(left.Uploads) != 0 {
			t.Errorf("the content is right: %v; uploads left: %v, %v", same, left, err)
		}
		s.changes("", s.dir, "bd://box/d")
	}
	write(1000)
	s.sync(true, s.dir, "bd://box/d")
	content[2*testPartSize]++ // behind the back of the modification time
	write(1000)
	finish("3")

	write(2000)
	s.sync(true, s.dir, "bd://box/d")
	write(3000)
	finish("1 2 3 4 5 6 7 8 9")
}

func TestSyncResumesDownload(t *testing.T) {
	s := newResumeSession(t)
	var content []byte
	put := func(seed uint64) {
		content = testrand.Bytes(seed, testFileSize)
		_, err := s.client.Put(t.Context(), "box", "big", bytes.NewReader(content), api.PutOptions{})
		s.check(err)
	}
	finish := func(want string) {
		t.Helper()
		if got := s.sync(false, "bd://box", s.dir); got != want {
			t.Errorf("downloaded %q, want %q", got, want)
		}
		got, err := os.ReadFile(filepath.Join(s.dir, "big"))
		if names, _ := os.ReadDir(s.dir); err != nil || !bytes.Equal(got, content) || len(names) != 1 {
			t.Errorf("the content is right: %v; files: %v, %v", bytes.Equal(got, content), names, err)
		}
		s.changes("", "bd://box", s.dir)
	}
	put(1)
	s.sync(true, "bd://box", s.dir)
	finish("bytes=98304-")

	put(2)
	s.sync(true, "bd://box", s.dir)
	put(3)
	finish("bytes=0-")
}

func TestSyncFailsIfAFileChangesDuringItsUpload(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.put("box", "other")
	s.shell(dir, "echo first > busy; echo still > quiet")
	node := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: s.node}) }}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "busy") {
			if err := os.Truncate(filepath.Join(dir, "busy"), 100); err != nil {
				t.Error(err)
			}
		}
		node.ServeHTTP(w, r)
	}))
	defer srv.Close()
	var errs bytes.Buffer
	a, client := &app{io: streams{err: &errs}, env: noEnv}, clientOf(t, srv.URL)
	job := syncer{jobLimit: 2, copier: a.syncCopier(client, true)}
	source, target, err := job.openTrees(t.Context(), client, dir, "bd://box")
	if err != nil {
		t.Fatal(err)
	}
	err = job.run(t.Context(), source, target)
	if said := errs.String(); err == nil || !strings.Contains(said, "busy") || strings.Contains(said, "quiet") {
		t.Errorf("the sync ended with %v, and said %q", err, said)
	}
	s.changes("copy busy", dir, "bd://box")
}

func TestSyncDoesNotUploadUnfinishedDownloads(t *testing.T) {
	s := newResumeSession(t)
	_, err := s.client.Put(t.Context(), "box", "big", bytes.NewReader(testrand.Bytes(1, testFileSize)), api.PutOptions{})
	s.check(err)
	s.sync(true, "bd://box", s.dir)
	partial := leavesOf(t, s.dir)
	if !strings.HasPrefix(partial, temporaryPrefix) {
		t.Fatalf("the interrupted download left %q", partial)
	}
	s.changes("", s.dir, "bd://other")

	own := []string{".bucketdb-notes", temporaryPrefix + strings.Repeat("a", 26), partial + "A", partial[:len(partial)-1], "x" + partial, temporaryName() + "/f"}
	for _, name := range own {
		writeTree(t, s.dir, map[string]string{name: "mine"})
	}
	s.ok("sync", s.dir, "bd://other")
	got := strings.Fields(strings.ReplaceAll(s.ok("find", "other", "--type", "f"), "bd://other/", ""))
	slices.Sort(got)
	if slices.Sort(own); !slices.Equal(got, own) {
		t.Errorf("uploaded %q, want %q", got, own)
	}
	s.changes("delete "+partial, "--delete", "bd://other", s.dir)
}

func TestSyncDeletesNothingIfItsSourceVanishes(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.put("box", "from/file")
	s.shell(dir, "echo kept > file")
	a, client := &app{io: streams{err: new(bytes.Buffer)}, env: noEnv}, clientOf(t, "http://"+s.node)
	job := syncer{delete: true, jobLimit: 2, copier: a.syncCopier(client, true)}
	source, target, err := job.openTrees(t.Context(), client, "bd://box/from", dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := client.Delete(t.Context(), "box", "from/file", api.Conditions{}); err != nil {
		t.Fatal(err)
	}
	if err := job.run(t.Context(), source, target); err == nil {
		t.Error("the sync succeeded")
	}
	if _, err := os.Stat(filepath.Join(dir, "file")); err != nil {
		t.Error(err)
	}
}
