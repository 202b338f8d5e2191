package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

// failure says which calls of a Disk fail.
type failure struct {
	share  float64
	prefix string

	mu   sync.Mutex // guards luck
	luck *rand.Rand
}

// SetFailing makes a share of the reads, writes and syncs of the files below an absolute path fail
// with EIO, except Badger's. It replaces the last call, so a share of 0 ends the fault.
func (d *Disk) SetFailing(share float64, dir string) {
	d.failing.Store(&failure{share: share, prefix: filepath.Clean(dir) + string(filepath.Separator), luck: rand.New(rand.NewPCG(1, 1))})
}

// ioError returns the error of a call that is to fail, or nil.
func (d *Disk) ioError(op, name string) error {
	f := d.failing.Load()
	if f == nil || !strings.HasPrefix(name, f.prefix) || strings.HasPrefix(name, d.badgerDir()) {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.luck.Float64() >= f.share {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: syscall.EIO}
}

// Damage durably flips bytes in, truncates or removes one chunk file or pack below dir. It returns
// what it did, or "" if there is no such file. The node may be running, but not crashing.
func (d *Disk) Damage(rnd *rand.Rand, dir string) (what string) {
	d.t.Helper()
	defer d.syncAtOnce()()
	files := d.dataFiles(dir)
	for _, i := range rnd.Perm(len(files)) {
		what, err := d.damage(rnd, files[i])
		if !errors.Is(err, fs.ErrNotExist) { // the node may have removed it meanwhile
			d.must(err)
			return what
		}
	}
	return ""
}

// dataFiles lists the files below dir that are at chunks/*/*/* or packs/*.
func (d *Disk) dataFiles(dir string) (files []string) {
	entries, _ := d.memory.ReadDir(opSetup, dir) // a missing directory has no files
	hasData := filepath.Base(dir) == "packs" || filepath.Base(filepath.Dir(filepath.Dir(dir))) == "chunks" && len(filepath.Base(dir)) == 2
	for _, e := range entries {
		if name := filepath.Join(dir, e.Name()); e.IsDir() {
			files = append(files, d.dataFiles(name)...)
		} else if hasData {
			files = append(files, name)
		}
	}
	return files
}

func (d *Disk) damage(rnd *rand.Rand, name string) (what string, err error) {
	f, err := d.memory.OpenFile(opSetup, name, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil {
		return "", err
	}
	data = bytes.TrimRight(data, "\x00") // padding
	kind := rnd.IntN(3)
	if kind == 0 || len(data) == 0 {
		return "removed " + name, errors.Join(d.memory.Remove(opSetup, name), d.memory.SyncDir(opSetup, filepath.Dir(name)))
	}
	at := rnd.IntN(len(data))
	if kind == 1 {
		return fmt.Sprintf("truncated %s to %d bytes", name, at), errors.Join(f.Truncate(opSetup, int64(at)), f.Sync(opSetup))
	}
	flipped := data[at:min(at+1+rnd.IntN(16), len(data))]
	for i := range flipped {
		flipped[i] ^= 0xff
	}
	_, err = f.WriteAt(flipped, int64(at))
	return fmt.Sprintf("flipped %d bytes at %d in %s", len(flipped), at, name), errors.Join(err, f.Sync(opSetup))
}
