package main

import (
	"errors"
	"os"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const opAudit vfs.Op = "audit.append"

// auditFile appends to the audit log, and creates it again once it has been removed or rotated. It is
// safe for concurrent use.
type auditFile struct {
	path string

	mu       sync.Mutex // guards what follows
	file     vfs.File
	identity vfs.Identity
}

func openAuditFile(path string) (*auditFile, error) {
	a := &auditFile{path: path}
	return a, a.open()
}

// open leaves the previous file in use if it fails.
func (a *auditFile) open() error {
	f, err := vfs.OS().OpenFile(opAudit, a.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	identity, err := vfs.Identify(vfs.OS(), f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if a.file != nil {
		err = a.file.Close()
	}
	a.file, a.identity = f, identity
	return err
}

func (a *auditFile) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var reopenErr error
	if errors.Is(a.identity.Check(opAudit), vfs.ErrRemoved) {
		reopenErr = a.open()
	}
	n, err := a.file.Write(line)
	return n, errors.Join(reopenErr, err)
}

func (a *auditFile) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.file.Close()
}
