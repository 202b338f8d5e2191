// Package backup copies snapshots of buckets to a local directory, and restores them through any
// node's REST API. Backups are incremental, and equal content is stored once.
//
// Use Create and Dir.Backup to write a backup, and Open, Dir.Snapshots and Dir.Restore to restore
// one. Forget expires old ones. Header, Entry and End are the lines of a snapshot's file, for
// programs that read a backup themselves.
package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// format is the version of what is written. Others are refused.
const format = 1

// Header is the first line of a snapshot.
type Header struct {
	Format  int        `json:"format"`
	Cluster string     `json:"cluster"`
	Bucket  api.Bucket `json:"bucket"`
	Started time.Time  `json:"started"`
	// DateDoubted says that the node doubted the date, so that Started may be wrong.
	DateDoubted bool `json:"date_doubted,omitempty"`
}

// Entry is one name in a bucket. Entries are sorted by path, so a directory precedes its contents.
// A directory that could be listed only in part is repeated after its entries, with Missing.
type Entry struct {
	Path    api.Name  `json:"path"` // relative to the bucket, whose root is ""; a directory's ends in "/"
	Node    api.Inode `json:"node,omitzero"`
	Pieces  []Piece   `json:"pieces,omitempty"` // of a file's content; gaps between them are holes
	Link    api.Name  `json:"link,omitempty"`   // the path of an earlier entry, of which this is a hard link
	Missing string    `json:"missing,omitempty"`
}

// Piece is a range of a file's content. It is stored under its SHA-256.
type Piece struct {
	Offset int64      `json:"offset"`
	Size   int64      `json:"size"`
	SHA256 api.Digest `json:"sha256"`
}

// End is the last line of a snapshot. A snapshot without it is incomplete.
type End struct {
	Entries  int64      `json:"entries"`
	Missing  int64      `json:"missing"`
	Finished time.Time  `json:"finished"`
	SHA256   api.Digest `json:"sha256"` // of all lines before this one
}

// line is one of the three.
type line struct {
	Header *Header `json:"backup,omitempty"`
	*Entry
	End *End `json:"end,omitempty"`
}

// writer writes a snapshot. What it names is durable before a line that names it is written, so that a run that was
// killed leaves lines that the next one can rely on.
type writer struct {
	dir    *Dir
	file   *os.File
	buf    bytes.Buffer
	sum    hash.Hash
	end    End
	synced time.Time     // the end of the last sync
	took   time.Duration // by it
}

const (
	// A run that is killed loses what it did since the last sync. They take a twentieth of the time at most.
	syncEvery  = time.Second
	syncShare  = 20
	syncBuffer = 16 << 20 // bytes of lines
)

// rest is how long there is no need for a sync.
func (w *writer) rest() time.Duration {
	return time.Until(w.synced.Add(max(syncEvery, syncShare*w.took)))
}

// until waits for a job, and has what is written meanwhile made durable: a large file takes hours.
func (w *writer) until(done <-chan struct{}) error {
	for w.buf.Len() > 0 {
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

func (w *writer) write(l line) error {
	raw, err := json.Marshal(l)
	if err != nil {
		return err
	}
	raw = append(raw, '\n')
	w.buf.Write(raw)
	if l.End == nil {
		w.sum.Write(raw)
	}
	if l.Entry != nil {
		w.end.Entries++
		if l.Missing != "" {
			w.end.Missing++
		}
	}
	if w.buf.Len() < syncBuffer && w.rest() > 0 {
		return nil
	}
	return w.sync()
}

func (w *writer) sync() error {
	start := time.Now()
	if err := cmp.Or(w.dir.syncData(), w.dir.sync()); err != nil {
		return err
	}
	if _, err := w.buf.WriteTo(w.file); err != nil {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	w.synced = time.Now()
	w.took = w.synced.Sub(start)
	return nil
}

// finish writes the last line and gives the snapshot its name.
func (w *writer) finish(name string) error {
	w.end.Finished, w.end.SHA256 = time.Now().UTC(), w.sum.Sum(nil)
	if err := w.write(line{End: &w.end}); err != nil {
		return err
	}
	if err := w.sync(); err != nil {
		return err
	}
	if err := os.Rename(w.file.Name(), name); err != nil {
		return err
	}
	return w.dir.sync()
}

// reader reads a snapshot.
type reader struct {
	Header Header
	End    *End // once everything was read

	file *os.File
	in   *bufio.Reader
	sum  hash.Hash
	seen int64
}

func openSnapshot(path string) (*reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	r := &reader{file: f, in: bufio.NewReaderSize(f, 1<<20), sum: sha256.New()}
	l, err := r.line()
	switch {
	case err == nil && l.Header == nil:
		err = r.damaged(errors.New("it has no header"))
	case err == nil && l.Header.Format != format:
		err = object.Errorf(object.KindVersion, "%s has format %d, but this bucketdb supports %d: use the release that wrote it, or a newer one", path, l.Header.Format, format)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	r.Header = *l.Header
	return r, nil
}

func (r *reader) damaged(err error) error {
	return object.Errorf(object.KindCorrupt, "the snapshot %s is damaged: %w", r.file.Name(), err)
}

func (r *reader) line() (l line, err error) {
	raw, err := r.in.ReadBytes('\n')
	if err == io.EOF {
		return l, r.damaged(io.ErrUnexpectedEOF)
	}
	if err != nil {
		return l, err
	}
	if err := json.Unmarshal(raw, &l); err != nil {
		return l, r.damaged(err)
	}
	if l.End == nil {
		r.sum.Write(raw)
	}
	return l, nil
}

// next is the next entry; io.EOF behind the last one of a snapshot that is whole.
func (r *reader) next() (*Entry, error) {
	if r.End != nil {
		return nil, io.EOF
	}
	l, err := r.line()
	switch {
	case err != nil:
		return nil, err
	case l.Entry != nil && l.End == nil && (l.Node.Inode != nil || l.Link != "" || l.Missing != ""):
		r.seen++
		return l.Entry, nil
	case l.End == nil:
		return nil, r.damaged(errors.New("a line is not a valid entry"))
	case l.End.Entries != r.seen || !bytes.Equal(l.End.SHA256, r.sum.Sum(nil)):
		return nil, r.damaged(fmt.Errorf("it has %d entries, but %d were written", r.seen, l.End.Entries))
	}
	r.End = l.End
	return nil, io.EOF
}

func (r *reader) Close() error { return r.file.Close() }
