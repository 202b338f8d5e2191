package integration

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// What a program wrote to a mapping after closing the file cannot be stored. It got no error, so
// unmounting has to report that.
func TestUnmountFailsWhenDataIsLost(t *testing.T) {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "python3")
	n := startNode(t)
	cli(t, n, "mb", "box")
	sh(t, t.TempDir(), `echo old | "$1" cp - bd://box/f --endpoint "$2"`, bin(t), n.URL())
	pass := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: n.API}) }}
	readOnly := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/content") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(readOnly.Close)
	helper := filepath.Join(t.TempDir(), "umount.fuse.bucketdb")
	check(t, os.Symlink(bin(t), helper))
	command := func(line ...string) func(*harness.Mount) error {
		return func(m *harness.Mount) error { return exec.Command(line[0], append(line[1:], m.Dir)...).Run() }
	}
	for name, tc := range map[string]struct {
		unmount      func(*harness.Mount) error
		staysMounted bool
	}{
		"umount":              {command(bin(t), "umount"), true},
		"umount --lazy":       {command(bin(t), "umount", "--lazy"), false},
		"helper of umount(8)": {command(helper), true},
		"SIGTERM":             {(*harness.Mount).Unmount, false},
	} {
		m, err := harness.StartMount(t.Context(), n.Binary, readOnly.URL, "box", filepath.Join(t.TempDir(), "mnt"))
		check(t, err)
		t.Cleanup(func() { _ = m.Detach() })
		sh(t, m.Dir, `python3 -S -c 'import ctypes, os
libc = ctypes.CDLL(None); libc.mmap.restype = ctypes.c_void_p
fd = os.open("f", os.O_RDWR)
p = libc.mmap(None, ctypes.c_size_t(4096), 3, 1, fd, ctypes.c_long(0))
os.close(fd); ctypes.memmove(p, b"new", 3)'`)
		if err := tc.unmount(m); err == nil || harness.Mounted(m.Dir) != tc.staysMounted {
			t.Errorf("%s: %v; mounted: %t\n%s", name, err, harness.Mounted(m.Dir), m.Log(4<<10))
		}
	}
}
