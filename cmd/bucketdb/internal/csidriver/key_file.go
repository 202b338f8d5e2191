//go:build linux

package csidriver

import (
	"context"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// keyFile is the credentials file of one mount, which follows it. It exists only in memory, and
// other users cannot reach it. A nil keyFile stands for no credentials.
type keyFile struct {
	file    *os.File
	current api.Credentials
}

func newKeyFile(secrets map[string]string) (*keyFile, error) {
	c, err := credentials(secrets)
	if c == nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("credentials", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	k := &keyFile{file: os.NewFile(uintptr(fd), "credentials")}
	if err := k.store(*c); err != nil {
		k.close()
		return nil, err
	}
	return k, nil
}

func (k *keyFile) store(c api.Credentials) error {
	text := []byte(c.Text())
	_, err := k.file.WriteAt(text, 0)
	if err == nil {
		err = k.file.Truncate(int64(len(text)))
	}
	if err == nil {
		k.current = c
	}
	return err
}

func (k *keyFile) passTo(mount *exec.Cmd) {
	if k != nil {
		mount.ExtraFiles = []*os.File{k.file}
		mount.Env = append(mount.Env, "BUCKETDB_CREDENTIALS_FILE=/proc/self/fd/3")
	}
}

func (k *keyFile) close() {
	if k != nil {
		k.file.Close()
	}
}

// renewKey gives a running mount the key of a changed Secret, if that opens its volume. It does not
// fail the publication, because the mount may still work.
func (m *Mounter) renewKey(ctx context.Context, p *mountProcess, secrets map[string]string) {
	c, err := credentials(secrets)
	if p.key == nil || err == nil && (c == nil || *c == p.key.current) {
		return
	}
	if err == nil {
		err = m.Dial.find(ctx, p.volume, secrets)
	}
	if err == nil {
		err = p.key.store(*c)
	}
	if err != nil {
		m.Logger.Warn("cannot use the changed Secret; the mount keeps its key", "dir", p.dir, "error", err)
		return
	}
	r := p.offer()
	r.Secrets = secrets
	p.request.Store(r)
}
