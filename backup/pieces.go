package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// storedName returns what the file of a piece is named after.
func (d *Dir) storedName(sum []byte) []byte { return d.key.hide("piece", sum) }

func (d *Dir) piecePath(sum []byte) string {
	name := hex.EncodeToString(d.storedName(sum))
	return filepath.Join(d.path, dataDir, name[:2], name)
}

// isSHA256 reports whether name is a checksum as it is written in the names of files.
func isSHA256(name string) bool {
	return len(name) == 2*sha256.Size && strings.Trim(name, "0123456789abcdef") == ""
}

// stat fails unless a piece has a file of the right size.
func (d *Dir) stat(p Piece) error {
	path := d.piecePath(p.SHA256)
	info, err := os.Stat(path)
	if err == nil && info.Size() != d.key.storedSize(p.Size) {
		return damagedPiece(path)
	}
	return err
}

// has reports whether all pieces are there: one that was damaged may have been moved away.
func (d *Dir) has(list []Piece) bool {
	return !slices.ContainsFunc(list, func(p Piece) bool { return d.stat(p) != nil })
}

// adopt reports whether the directory has a piece intact, for a snapshot that is about to name it.
func (d *Dir) adopt(p Piece) bool {
	path := d.piecePath(p.SHA256)
	return d.check(path, p.Size) == nil && syncPiece(path) == nil
}

// keepBytes stores a piece, and writes nothing if the directory has it.
func (d *Dir) keepBytes(content []byte) (p Piece, err error) {
	sum := sha256.Sum256(content)
	if p = (Piece{Size: int64(len(content)), SHA256: sum[:]}); !d.adopt(p) {
		_, err = d.keep(bytes.NewReader(content), p.Size)
	}
	return p, err
}

// keep keeps what r has, of size bytes, as a piece.
func (d *Dir) keep(r io.Reader, size int64) (sum api.Digest, err error) {
	f, err := os.CreateTemp(filepath.Join(d.path, dataDir), newPiece)
	if err != nil {
		return nil, err
	}
	defer func() {
		f.Close()
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	h, content := sha256.New(), &io.LimitedReader{R: r, N: size}
	if err := d.key.copy(f, io.TeeReader(content, h)); err != nil {
		return nil, err
	}
	if content.N != 0 {
		return nil, object.Errorf(object.KindIncomplete, "the content ended after %d bytes of %d", size-content.N, size)
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	sum = h.Sum(nil)
	if d.adopt(Piece{Size: size, SHA256: sum}) {
		return sum, os.Remove(f.Name())
	}
	// There is none, or one that a power cut left in pieces.
	path := d.piecePath(sum)
	err = os.Rename(f.Name(), path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.Mkdir(filepath.Dir(path), 0o700); err == nil || errors.Is(err, fs.ErrExist) {
			err = os.Rename(f.Name(), path)
		}
	}
	if err != nil {
		return nil, err
	}
	return sum, syncPiece(path)
}

// storedFile reads what a file of the directory holds. What cannot be decrypted is KindCorrupt.
type storedFile struct {
	file  *os.File
	plain io.Reader
}

func (d *Dir) openFile(path string) (*storedFile, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	s := &storedFile{file: f}
	if s.plain, err = d.key.open(f); err != nil {
		f.Close()
		return nil, s.explain(err)
	}
	return s, nil
}

func (s *storedFile) explain(err error) error {
	if _, ofDisk := errors.AsType[*fs.PathError](err); ofDisk || err == nil || err == io.EOF {
		return err
	}
	return object.Errorf(object.KindCorrupt, "%s is damaged: it cannot be decrypted; %s", s.file.Name(), repairAdvice)
}

func (s *storedFile) Read(b []byte) (int, error) {
	n, err := s.plain.Read(b)
	return n, s.explain(err)
}

func (s *storedFile) Close() error { return s.file.Close() }

func (d *Dir) readFile(path string) ([]byte, error) {
	f, err := d.openFile(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// check reads a piece and compares it with its name, and with its size where that is not negative.
func (d *Dir) check(path string, size int64) error {
	f, err := d.openFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	if err == nil && (size >= 0 && n != size || hex.EncodeToString(d.storedName(h.Sum(nil))) != filepath.Base(path)) {
		err = damagedPiece(path)
	}
	return err
}

const repairAdvice = "replace it from another copy of the backup, or move it away and back up again"

func damagedPiece(path string) error {
	return object.Errorf(object.KindCorrupt, "%s is damaged: its content does not match the SHA-256 in its name; %s", path, repairAdvice)
}

// read is the bytes of a small piece, checked.
func (d *Dir) read(p Piece) ([]byte, error) {
	path := d.piecePath(p.SHA256)
	raw, err := d.readFile(path)
	if err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(raw); !bytes.Equal(sum[:], p.SHA256) || int64(len(raw)) != p.Size {
		return nil, damagedPiece(path)
	}
	return raw, nil
}

// pieces is a body made of pieces that follow each other. Each is compared with its SHA-256 before its last bytes are
// given away, so that nobody takes a damaged one for whole. A client that sends it again seeks to its start.
type pieces struct {
	dir   *Dir
	list  []Piece
	moved func(int64)

	pos  int64 // from the start of the first
	next int   // in list
	left int64 // of the open one
	file *storedFile
	sum  hash.Hash
}

func (p *pieces) Read(b []byte) (int, error) {
	for p.file == nil {
		if p.next == len(p.list) {
			return 0, io.EOF
		}
		f, err := p.dir.openFile(p.dir.piecePath(p.list[p.next].SHA256))
		if err != nil {
			return 0, err
		}
		p.file, p.left, p.sum = f, p.list[p.next].Size, sha256.New()
	}
	n, err := p.file.Read(b[:min(int64(len(b)), p.left)])
	p.sum.Write(b[:n])
	p.pos += int64(n)
	if p.left -= int64(n); p.left == 0 && !bytes.Equal(p.sum.Sum(nil), p.list[p.next].SHA256) || p.left > 0 && err == io.EOF {
		return 0, damagedPiece(p.file.file.Name())
	}
	if p.moved != nil {
		p.moved(int64(n))
	}
	if p.left == 0 { // the checksum has shown that it is whole
		p.next++
		err = p.Close()
	}
	return n, err
}

// Seek goes to the start, or tells where the end is.
func (p *pieces) Seek(offset int64, whence int) (int64, error) {
	switch {
	case whence == io.SeekEnd && offset == 0:
		size := int64(0)
		for _, x := range p.list {
			size += x.Size
		}
		return size, nil
	case whence == io.SeekCurrent && offset == 0:
		return p.pos, nil
	case whence == io.SeekStart && offset == 0:
		p.pos, p.next = 0, 0
		return 0, p.Close()
	}
	return 0, os.ErrInvalid
}

// Close closes the piece that is open.
func (p *pieces) Close() error {
	if p.file == nil {
		return nil
	}
	f := p.file
	p.file = nil
	return f.Close()
}
