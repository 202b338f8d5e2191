package dirsync

import (
	"bytes"
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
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
	proxy      session

	mu        sync.Mutex
	transfers []string           // the numbers of uploaded parts, and the ranges of downloads
	interrupt context.CancelFunc // nil: the sync runs to its end
}

func newResumeSession(t *testing.T) *resumeSession {
	s := &resumeSession{session: newSession(t), dir: t.TempDir(), cache: t.TempDir()}
	s.proxy.Node = s.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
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
			maps.Copy(w.Header(), whole.Header())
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
	})
	return s
}

func (s *resumeSession) hasCheckpoint(text string) bool {
	files, _ := filepath.Glob(filepath.Join(s.cache, "*.json"))
	return slices.ContainsFunc(files, func(name string) bool {
		content, _ := os.ReadFile(name)
		return bytes.Contains(content, []byte(text))
	})
}

// transfer runs a sync with --delete, and returns its transfers.
func (s *resumeSession) transfer(interrupted bool, from, to string) string {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	s.mu.Lock()
	if s.transfers, s.interrupt = nil, nil; interrupted {
		s.interrupt = cancel
	}
	s.mu.Unlock()
	o := Options{Delete: true, Checkpoints: transfer.Checkpoints{Dir: s.cache}}
	_, _, err := s.proxy.run(ctx, o, from, to, func(s *Syncer) { s.files.PartSize = testPartSize })
	if (err != nil) != interrupted || s.hasCheckpoint("") != interrupted {
		s.Fatalf("sync %s %s: %v; a checkpoint exists: %v", from, to, err, s.hasCheckpoint(""))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(slices.Sorted(slices.Values(s.transfers)), " ")
}

func TestSyncResumesUpload(t *testing.T) {
	s := newResumeSession(t)
	path, content := filepath.Join(s.dir, "big"), testrand.Bytes(1, testFileSize)
	write := func(modified int64) {
		s.Check(os.WriteFile(path, content, 0o640))
		s.Check(os.Chtimes(path, time.Time{}, time.Unix(modified, 0)))
	}
	finish := func(want string) {
		t.Helper()
		if got := s.transfer(false, s.dir, "bd://box/d"); got != want {
			t.Errorf("uploaded parts %q, want %q", got, want)
		}
		left, err := s.Client.Uploads(t.Context(), "box", "", "", 0)
		if same := s.cat("box", "d/big") == string(content); !same || err != nil || len(left.Uploads) != 0 {
			t.Errorf("the content is right: %v; uploads left: %v, %v", same, left, err)
		}
		s.changes("", Options{}, s.dir, "bd://box/d")
	}
	write(1000)
	s.transfer(true, s.dir, "bd://box/d")
	content[2*testPartSize]++ // behind the back of the modification time
	write(1000)
	finish("3")

	write(2000)
	s.transfer(true, s.dir, "bd://box/d")
	write(3000)
	finish("1 2 3 4 5 6 7 8 9")
}

func TestSyncResumesDownload(t *testing.T) {
	s := newResumeSession(t)
	var content []byte
	put := func(seed uint64) {
		content = testrand.Bytes(seed, testFileSize)
		_, err := s.Client.Put(t.Context(), "box", "big", bytes.NewReader(content), api.PutOptions{})
		s.Check(err)
	}
	finish := func(want string) {
		t.Helper()
		if got := s.transfer(false, "bd://box", s.dir); got != want {
			t.Errorf("downloaded %q, want %q", got, want)
		}
		got, err := os.ReadFile(filepath.Join(s.dir, "big"))
		if names, _ := os.ReadDir(s.dir); err != nil || !bytes.Equal(got, content) || len(names) != 1 {
			t.Errorf("the content is right: %v; files: %v, %v", bytes.Equal(got, content), names, err)
		}
		s.changes("", Options{}, "bd://box", s.dir)
	}
	put(1)
	s.transfer(true, "bd://box", s.dir)
	finish("bytes=98304-")

	put(2)
	s.transfer(true, "bd://box", s.dir)
	put(3)
	finish("bytes=0-")
}

func TestSyncDoesNotUploadUnfinishedDownloads(t *testing.T) {
	s := newResumeSession(t)
	_, err := s.Client.Put(t.Context(), "box", "big", bytes.NewReader(testrand.Bytes(1, testFileSize)), api.PutOptions{})
	s.Check(err)
	s.transfer(true, "bd://box", s.dir)
	partial := strings.TrimSpace(s.Shell(s.dir, "ls -A"))
	if !localfs.IsTemporary(partial) {
		t.Fatalf("the interrupted download left %q", partial)
	}
	s.changes("", Options{}, s.dir, "bd://other")

	own := []string{".bucketdb-notes", ".bucketdb-" + strings.Repeat("a", 26), partial + "A", partial[:len(partial)-1], "x" + partial, localfs.TemporaryName() + "/f"}
	for _, name := range own {
		s.Shell(s.dir, "mkdir -p "+filepath.Dir(name)+"; echo mine > "+name)
	}
	s.sync(Options{}, s.dir, "bd://other")
	got := slices.DeleteFunc(strings.Fields(s.Keys("other")), func(key string) bool { return strings.HasSuffix(key, "/") })
	if slices.Sort(own); !slices.Equal(got, own) {
		t.Errorf("uploaded %q, want %q", got, own)
	}
	s.changes("delete "+partial, Options{Delete: true}, "bd://other", s.dir)
}
