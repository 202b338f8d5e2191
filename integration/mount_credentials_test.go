package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestMountTakesUpAChangedCredentialsFile(t *testing.T) {
	n := startNode(t, "-partitions", "2", "-require-auth")
	admin := client(t, n, api.ClientOptions{Authorize: rootOf(t, n).Authorize()})
	_, err := admin.CreateBucket(t.Context(), "box", "")
	check(t, err)
	check(t, admin.AddUser(t.Context(), "app"))
	check(t, admin.Grant(t.Context(), "app", api.Grant{Bucket: "box", Role: "write"}))
	path := filepath.Join(t.TempDir(), "key")
	var key api.Credentials
	addKey := func(instead string) {
		key, err = admin.AddKey(t.Context(), "app", instead)
		check(t, errors.Join(err, os.WriteFile(path+".new", []byte(key.Text()), 0o600), os.Rename(path+".new", path)))
	}
	addKey("")
	m := mount(t, n, "box", "--credentials-file", path)
	write := func() error { return os.WriteFile(m.Dir+"/f", []byte(key.AccessKey), 0o644) }
	logs := func(text string) {
		t.Helper()
		eventually(t, text, func() bool { check(t, write()); return strings.Contains(m.Log(1<<20), text) })
	}
	check(t, write())

	t.Log("the first call after a rotation succeeds")
	addKey(key.AccessKey)
	check(t, write())
	wantObjectBytes(t, admin, "box", "f", []byte(key.AccessKey))

	t.Log("a damaged file leaves the key in use, and a new key is used while the old one is valid")
	check(t, os.WriteFile(path, []byte("access_key ="), 0o600))
	logs("keeping the previous key")
	addKey("")
	logs(key.AccessKey)

	unsent := openUntilEnd(t, m.Dir+"/unsent", os.O_CREATE|os.O_WRONLY)
	writeText(t, unsent, "one ")
	check(t, admin.RemoveKey(t.Context(), "app", key.AccessKey))
	writeText(t, unsent, "two")
	if err := write(); !errors.Is(err, os.ErrPermission) {
		t.Errorf("a write with a revoked key: %v", err)
	}

	t.Log("an unmount leaves the mount and its data for the next key")
	wantErrno(t, "a close with a revoked key", unsent.Close(), syscall.EACCES)
	if out, err := tryCLI(t, n, "umount", m.Dir); err == nil || !strings.Contains(out, "still mounted") {
		t.Fatalf("an unmount with a revoked key: %v: %s", err, out)
	}
	addKey("")
	check(t, write())
	check(t, syncPath(m.Dir))
	wantObjectBytes(t, admin, "box", "unsent", []byte("one two"))
}

// The cluster would refuse the queued creates from another user.
func TestWritebackMountKeepsItsUser(t *testing.T) {
	t.Parallel()
	n := startNode(t, "-partitions", "2", "-require-auth")
	admin := client(t, n, api.ClientOptions{Authorize: rootOf(t, n).Authorize()})
	_, err := admin.CreateBucket(t.Context(), "box", "")
	check(t, err)
	for _, user := range []string{"first", "second"} {
		check(t, errors.Join(admin.AddUser(t.Context(), user), admin.Grant(t.Context(), user, api.Grant{Bucket: "box", Role: "write"})))
	}
	path := filepath.Join(t.TempDir(), "key")
	addKey := func(user, instead string) string {
		key, err := admin.AddKey(t.Context(), user, instead)
		check(t, errors.Join(err, os.WriteFile(path+".new", []byte(key.Text()), 0o600), os.Rename(path+".new", path)))
		return key.AccessKey
	}
	first := addKey("first", "")
	m, files := mount(t, n, "box", "--credentials-file", path, "--writeback"), 0
	createUntilLogged := func(texts ...string) {
		t.Helper()
		eventually(t, texts[0], func() bool {
			for range 5 {
				check(t, os.WriteFile(fmt.Sprint(m.Dir, "/", files), []byte("text"), 0o644))
				files++
			}
			log := m.Log(1 << 20)
			return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(log, text) })
		})
	}
	createUntilLogged("mounted")
	createUntilLogged("another user's key", addKey("second", ""))
	createUntilLogged(addKey("first", first))
	cli(t, n, "umount", m.Dir)
	for i := range files {
		wantObjectBytes(t, admin, "box", fmt.Sprint(i), []byte("text"))
	}
}
