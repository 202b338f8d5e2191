package integration

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// This file shows that programs which copy files through a mount change no setting and widen no access.

func TestCopyingFilesChangesNoBucketSetting(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "rsync")
	n, saved := startNode(t), t.TempDir()
	cli(t, n, "mb", "expiring")
	cli(t, n, "mb", "lasting")
	cli(t, n, "bucket", "lifecycle", "expiring", "--days", "30")
	cli(t, n, "bucket", "compression", "expiring", "zstd")
	settings := func() (text string) {
		for _, bucket := range []string{"expiring", "lasting"} {
			text += cli(t, n, "bucket", "lifecycle", bucket) + cli(t, n, "bucket", "compression", bucket)
		}
		return text
	}
	before := settings()
	check(t, os.WriteFile(filepath.Join(saved, "file"), []byte("text"), 0o644))

	const attribute = "trusted.bucketdb.compression"
	for _, flags := range [][]string{nil, {"--writeback"}} {
		dir := mount(t, n, "", flags...).Dir
		sh(t, dir, `rsync -aX "$1"/ expiring/; cp -a expiring/. lasting/; rsync -aX expiring/ lasting/; mkdir -p lasting/dir`, saved)
		for _, target := range []string{"lasting", "lasting/dir"} {
			wantErrno(t, "setting the attribute of "+target, unix.Setxattr(filepath.Join(dir, target), attribute, []byte("zstd"), 0), unix.EPERM)
		}
		wantErrno(t, "setting an S3 ACL", unix.Setxattr(filepath.Join(dir, "lasting/file"), "trusted.bucketdb.acl", []byte("{}"), 0), unix.EPERM)
		wantErrno(t, "removing the attribute", unix.Removexattr(filepath.Join(dir, "expiring"), attribute), unix.EPERM)
		check(t, errorOf(unix.Getxattr(filepath.Join(dir, "expiring"), attribute, nil)))
		sh(t, dir, "sync .")
		wantSame(t, "the settings", settings(), before)
	}
}

func TestEditUnderAnIDMapKeepsTheACL(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "setfacl", "getfacl", "setpriv")
	n := startNode(t)
	cli(t, n, "mb", "box")
	plain := mount(t, n, "box", "--cache-ttl=0").Dir
	mapped := mount(t, n, "box", "--allow-other", "--uid-map=0:0", "--gid-map=0:0").Dir
	before := sh(t, plain, `echo old >doc; chmod 600 doc; setfacl -m u:4242:rw,u:4243:r,g:77:r doc; getfacl -n doc`)

	sh(t, mapped, `if setpriv --reuid 65534 --regid 65534 --clear-groups cat doc 2>/dev/null; then exit 1; fi; sed -i s/old/new/ doc`)
	wantSame(t, "the file", sh(t, plain, "cat doc; getfacl -n doc"), "new\n"+before)
}
