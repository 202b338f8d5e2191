package backup

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// writer writes a snapshot. What it names is durable before a line that names it is written, so that a run that was
// killed leaves lines that the next one can rely on.
//
// The entries are in segments, so the file is short, and each sync replaces it.
type writer struct {
	dir    *Dir
	path   string // of the finished snapshot
	head   []byte // the first line
	tree   *tree
	end    End
	dirty  bool          // an entry was written since the last sync
	synced time.Time     // the end of the last sync
	took   time.Duration // by it
}

const (
	// A run that is killed loses what it did since the last sync. They take a twentieth of the time at most.
	syncEvery = time.Second
	syncShare = 20
)

// newWriter begins a snapshot under a free name, which may advance head.Started.
func (d *Dir) newWriter(head *Header) (*writer, error) {
	bucket := string(head.Bucket.Name)
	dir := d.bucketDir(bucket)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	w := &writer{dir: d}
	for ; ; head.Started = head.Started.Add(time.Millisecond) {
		w.path = filepath.Join(dir, head.Started.Format(nameFormat)+ending)
		if _, err := os.Lstat(w.path); err == nil {
			continue
		}
		f, err := os.OpenFile(w.path+unfinished, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			f.Close()
			break
		} else if !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	if d.bucketIn(dir) != bucket {
		if err := replaceFile(filepath.Join(dir, bucketFile), d.key, []byte(bucket)); err != nil {
			return nil, err
		}
	}
	return w, w.begin(head)
}

// begin durably makes the snapshot one that has only a header. It can be called again to change that.
func (w *writer) begin(head *Header) (err error) {
	if w.head, err = encode(line{Header: head}); err != nil {
		return err
	}
	if err := replaceFile(w.path+unfinished, w.dir.key, w.head); err != nil {
		return err
	}
	w.synced, w.tree = time.Now(), &tree{dir: w.dir}
	return syncEach(filepath.Dir(w.path), w.dir.listsDir())
}

func encode(l line) ([]byte, error) {
	text, err := json.Marshal(l)
	return append(text, '\n'), err
}

// rest is how long there is no need for a sync.
func (w *writer) rest() time.Duration {
	return time.Until(w.synced.Add(max(syncEvery, syncShare*w.took)))
}

// until waits for a job, and has what is written meanwhile made durable: a large file takes hours.
func (w *writer) until(done <-chan struct{}) error {
	for w.dirty {
		select {
		case <-done:
			return nil
		default:
		}
		select {
		case <-done:
			return nil
		case <-time.After(w.rest()):
			if err := w.sync(); err != nil {
				<-done
				return err
			}
		}
	}
	<-done
	return nil
}

func (w *writer) write(e *Entry) error {
	text, err := encode(line{Entry: e})
	if err != nil {
		return err
	}
	if err := w.tree.addEntry(e, text); err != nil {
		w.dirty = false // the tree has lost lines, so what the last sync wrote must stay
		return err
	}
	if w.dirty, w.end.Entries = true, w.end.Entries+1; e.Missing != "" {
		w.end.Missing++
	}
	if w.rest() > 0 {
		return nil
	}
	return w.sync()
}

func (w *writer) sync() error {
	if !w.dirty {
		return nil
	}
	return w.syncWith(nil)
}

// syncWith makes all entries durable, and then the last line if one is given.
func (w *writer) syncWith(last []byte) error {
	start := time.Now()
	if err := cmp.Or(w.dir.syncData(), w.dir.sync()); err != nil {
		return err
	}
	err := replaceFile(w.path+unfinished, w.dir.key, slices.Concat(w.head, w.tree.top(), last))
	w.dirty, w.synced = false, time.Now()
	w.took = w.synced.Sub(start)
	return err
}

// finish writes the last line and gives the snapshot its name.
func (w *writer) finish() error {
	if err := w.tree.finish(); err != nil {
		return err
	}
	sum := sha256.Sum256(slices.Concat(w.head, w.tree.top()))
	w.end.Finished, w.end.SHA256 = time.Now().UTC(), sum[:]
	last, err := encode(line{End: &w.end})
	if err != nil {
		return err
	}
	if err := w.syncWith(last); err != nil {
		return err
	}
	if err := os.Rename(w.path+unfinished, w.path); err != nil {
		return err
	}
	return cmp.Or(syncEach(filepath.Dir(w.path)), w.dir.sync())
}
