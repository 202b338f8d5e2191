package released

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"
)

const (
	// sizeRecord is the PAX record with a file's size. The archive omits the zeros at a file's end,
	// since a node that is killed leaves large files that are almost all hole.
	sizeRecord = "BUCKETDB.size"
	// window reaches from one node's files to their replicas on the next.
	window = 64 << 20
)

// Pack writes the files and directories in dir to a tar archive, compressed with zstd.
func Pack(dir, archive string) error {
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(window))
	if err != nil {
		return err
	}
	var names []string
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		names = append(names, name)
		return err
	})
	// Each node has a directory. Replicas compress best side by side.
	inNode := func(name string) string { _, rest, _ := strings.Cut(name, "/"); return rest }
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(inNode(a), inNode(b)) })
	w := tar.NewWriter(z)
	for _, name := range names {
		err = errors.Join(err, packEntry(w, dir, name))
	}
	if err := errors.Join(err, w.Close(), z.Close()); err != nil {
		return err
	}
	return os.WriteFile(archive, packed.Bytes(), 0o644)
}

func packEntry(w *tar.Writer, dir, name string) error {
	path := filepath.Join(dir, name)
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o700})
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	data := bytes.TrimRight(content, "\x00")
	err = w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data)),
		PAXRecords: map[string]string{sizeRecord: strconv.Itoa(len(content))}})
	if err == nil {
		_, err = w.Write(data)
	}
	return err
}

// Unpack puts what Pack has archived into dir, and replaces files of the same names.
func Unpack(archive, dir string) error {
	packed, err := os.ReadFile(archive)
	if err != nil {
		return err
	}
	z, err := zstd.NewReader(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	defer z.Close()
	for r := tar.NewReader(z); ; {
		header, err := r.Next()
		if err == io.EOF {
			return nil
		} else if err == nil {
			err = unpackEntry(r, header, dir)
		}
		if err != nil {
			return fmt.Errorf("unpack %s: %w", archive, err)
		}
	}
}

func unpackEntry(r io.Reader, header *tar.Header, dir string) error {
	if !filepath.IsLocal(header.Name) {
		return fmt.Errorf("%q is outside the archive", header.Name)
	}
	path := filepath.Join(dir, header.Name)
	if header.Typeflag == tar.TypeDir {
		return os.MkdirAll(path, 0o700)
	}
	size, err := strconv.ParseInt(header.PAXRecords[sizeRecord], 10, 64)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Truncate(size), f.Close())
}
