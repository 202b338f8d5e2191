// Package chunktest finds and changes the chunks in a storage path behind a node's back, for tests.
// It reads chunk files and packs by itself, without the index.
package chunktest

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const blockSize, markerSize = 4096, 48

// Chunk is the place of a chunk's bytes as they are stored.
type Chunk struct {
	ID           object.ChunkID
	Path         string // of its file or its pack
	Offset, Size int64
}

// Packed reports whether the chunk is in a pack.
func (c Chunk) Packed() bool { return c.Offset > 0 }

// FilePath is where the chunk's own file would be.
func FilePath(dir string, id object.ChunkID) string {
	return filepath.Join(dir, "chunks", fmt.Sprintf("%04x", uint16(id.Owner)), fmt.Sprintf("%02x", id.Upload[0]), id.String())
}

// List returns the chunks in a storage path in ID order. The node may be running.
func List(dir string) ([]Chunk, error) {
	found := map[object.ChunkID]Chunk{}
	files, err := filepath.Glob(filepath.Join(dir, "chunks", "*", "*", "*"))
	if err != nil {
		return nil, err
	}
	for _, path := range files {
		id, err1 := object.ParseChunkID(filepath.Base(path))
		info, err2 := os.Stat(path)
		if err := cmp.Or(err1, err2); err == nil {
			found[id] = Chunk{id, path, 0, info.Size()}
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	// Compaction moves records to later packs, which may not exist yet.
	for last, more := "", true; more; {
		packs, err := filepath.Glob(filepath.Join(dir, "packs", "*"))
		if err != nil {
			return nil, err
		}
		more = false
		for _, path := range packs {
			if path > last {
				if err := scan(path, found); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return nil, err
				}
				last, more = path, true
			}
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b Chunk) int { return a.ID.Compare(b.ID) }), nil
}

func scan(path string, found map[object.ChunkID]Chunk) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var ahead window
	for at := int64(0); ; at += blockSize {
		b, err := ahead.read(f, at)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if c, ok := parseMarker(path, b, at); ok {
			found[c.ID], at, ahead.next = c, (c.Offset+c.Size-1)/blockSize*blockSize, 0
		}
	}
}

// window reads ever further ahead, so that long dead space costs few calls.
type window struct {
	bytes []byte
	start int64
	next  int // the size of the next read, besides a marker
}

// read returns the bytes where a marker would be. Offsets must rise.
func (w *window) read(f *os.File, at int64) ([]byte, error) {
	if at+markerSize > w.start+int64(len(w.bytes)) {
		b := slices.Grow(w.bytes[:0], w.next+markerSize)[:w.next+markerSize]
		n, err := f.ReadAt(b, at)
		if n < markerSize {
			return nil, err
		}
		w.bytes, w.start, w.next = b[:n], at, min(2*w.next+blockSize, 256<<10)
	}
	return w.bytes[at-w.start:][:markerSize], nil
}

func parseMarker(path string, b []byte, at int64) (_ Chunk, ok bool) {
	c := Chunk{Path: path, Offset: int64(binary.BigEndian.Uint32(b[32:])), Size: int64(binary.BigEndian.Uint32(b[36:]))}
	c.ID, _ = object.ChunkIDFromBinary(b[10:32]) // the length is right
	return c, c.Offset > at && strings.HasSuffix(path, fmt.Sprintf("-%x", b[:8]))
}

// Find returns one chunk of List, or fs.ErrNotExist.
func Find(dir string, id object.ChunkID) (Chunk, error) {
	list, err := List(dir)
	if i := slices.IndexFunc(list, func(c Chunk) bool { return c.ID == id }); i >= 0 {
		return list[i], nil
	}
	return Chunk{}, cmp.Or(err, fmt.Errorf("chunk %s: %w", id, fs.ErrNotExist))
}

// Bytes is the sum of the sizes in List.
func Bytes(dir string) (sum int64, err error) {
	list, err := List(dir)
	for _, c := range list {
		sum += c.Size
	}
	return sum, err
}

func (c Chunk) markerAt() int64 { return (c.Offset - 1) / blockSize * blockSize }

// Read returns the chunk in the format of a chunk file, or fs.ErrNotExist if it has been deleted.
func (c Chunk) Read() ([]byte, error) {
	if !c.Packed() {
		return os.ReadFile(c.Path)
	}
	if f, err := os.Open(c.Path); err == nil {
		defer f.Close()
		b := make([]byte, c.Size)
		if _, err := f.ReadAt(b, c.Offset); err != nil {
			return nil, err
		}
		marker, err := new(window).read(f, c.markerAt())
		if err != nil {
			return nil, err
		}
		if _, live := parseMarker(c.Path, marker, c.markerAt()); live {
			return b, nil
		}
	}
	moved, err := Find(filepath.Dir(filepath.Dir(c.Path)), c.ID)
	if err == nil && moved == c {
		err = fmt.Errorf("%s cannot be opened", c.Path)
	}
	if err != nil {
		return nil, err
	}
	return moved.Read()
}

// WriteAt overwrites some of the bytes that Read returns.
func (c Chunk) WriteAt(b []byte, at int64) error {
	f, err := os.OpenFile(c.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, c.Offset+at)
	return errors.Join(err, f.Close())
}

// Flip inverts bits in one byte of the chunk.
func (c Chunk) Flip(at int64, bits byte) error {
	b, err := c.Read()
	if err != nil {
		return err
	}
	return c.WriteAt([]byte{b[at] ^ bits}, at)
}

// Lose removes the chunk of a stopped node without a trace.
func (c Chunk) Lose() error {
	if !c.Packed() {
		return os.Remove(c.Path)
	}
	index := filepath.Join(filepath.Dir(filepath.Dir(c.Path)), "index")
	return errors.Join(c.WriteAt(make([]byte, markerSize), c.markerAt()-c.Offset), os.RemoveAll(index))
}

// WriteFile stores bytes as the file of a chunk.
func WriteFile(dir string, id object.ChunkID, b []byte) error {
	path := FilePath(dir, id)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, b, 0o644))
}

// Unpack gives each chunk of a stopped node a file of its own, as older builds do.
func Unpack(dir string) error {
	list, err := List(dir)
	if err != nil {
		return err
	}
	for _, c := range list {
		b, err := c.Read()
		if err == nil {
			err = WriteFile(dir, c.ID, b)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(filepath.Join(dir, "packs")), os.RemoveAll(filepath.Join(dir, "index")))
}
