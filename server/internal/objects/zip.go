package objects

import (
	"archive/zip"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A zip's directory stays in memory until its end, so zips are limited in entries, in the bytes of
// their keys, and in how many a node sends at a time.
const (
	maxZipEntries  = 100_000
	maxZipKeyBytes = 16 << 20
	maxZips        = 16
)

// zipSlots has a reserve for the users who have none of the maxZips.
func (s *Service) zipSlots() *fair.Pool {
	s.zipsOnce.Do(func() { s.zips = fair.NewPool(maxZips, maxZips/4) })
	return s.zips
}

// getZip is GET /buckets/:bucket/zip?prefix=. It lists and authorizes the whole folder first, so
// that most failures get an error response. After a later one the archive has no directory and the
// connection is cut: no file is ever left out silently.
func (s *Service) getZip(c *gin.Context, bucket string) error {
	folder := c.Query("prefix")
	if folder != "" && !strings.HasSuffix(folder, "/") {
		return object.Errorf(object.KindInvalid, "the prefix %q is not a folder: end it with /", folder)
	}
	user := rest.Caller(c).User
	if !s.zipSlots().TryAcquire(user, 1) {
		return object.Errorf(object.KindOverload, "the server has reached its limit of %d zip downloads at a time", maxZips)
	}
	defer s.zipSlots().Release(user, 1)
	store, err := s.Keys.Store(c, bucket, folder)
	if err != nil {
		return err
	}
	keys, err := s.zipKeys(c, store, bucket, folder)
	if err != nil {
		return object.WithOp(err, "zip", bucket, folder)
	}
	top := zipTop(bucket, folder)
	h := c.Writer.Header()
	h.Set("Content-Type", "application/zip")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": top + ".zip"}))
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	c.Status(http.StatusOK)
	archive := zip.NewWriter(rest.ClientWriter{W: c.Writer})
	for _, key := range keys {
		// Again, because the client decides how long the download takes.
		err := s.Guard.PermitReads(c, bucket, folder, key)
		if err == nil {
			err = addToZip(c.Request.Context(), store, archive, bucket, key, top+"/"+zipPath(key[len(folder):]))
		}
		if object.IsKind(err, object.KindNotFound) {
			err = object.Errorf(object.KindConflict, "it was deleted or moved during the download: try again")
		}
		if err != nil {
			h.Del("Content-Disposition") // an error response is not the archive
			return object.WithOp(err, "zip", bucket, key)
		}
	}
	return archive.Close()
}

// zipKeys returns all keys in a folder, provided that the caller may read each.
func (s *Service) zipKeys(c *gin.Context, store snapview.Store, bucket, folder string) (keys []string, err error) {
	bytes := 0
	for o := (replication.ListOptions{Prefix: folder}); ; {
		page, err := store.List(c.Request.Context(), bucket, o)
		if err != nil {
			return nil, err
		}
		checked := len(keys)
		for _, obj := range page.Objects {
			keys, bytes = append(keys, obj.Key), bytes+len(obj.Key)
		}
		if len(keys) > maxZipEntries || bytes > maxZipKeyBytes {
			return nil, object.Errorf(object.KindTooLarge, "a zip holds up to %d objects with %d MiB of keys: download the subfolders, or use 'bucketdb sync'",
				maxZipEntries, maxZipKeyBytes>>20)
		}
		if err := s.Guard.PermitReads(c, bucket, folder, keys[checked:]...); err != nil {
			return nil, err
		}
		if o.After = page.Next; o.After == "" {
			break
		}
	}
	if len(keys) == 0 && folder != "" {
		return nil, object.Errorf(object.KindNotFound, "there is no such folder")
	}
	return keys, nil
}

// addToZip writes one entry with the bytes that a GET returns. A symlink thus becomes a file that
// holds its target, and cannot lead an extractor out of the folder.
func addToZip(ctx context.Context, store snapview.Store, archive *zip.Writer, bucket, key, name string) error {
	if strings.HasSuffix(key, "/") {
		dir, err := store.Stat(ctx, bucket, key)
		if err == nil {
			_, err = archive.CreateHeader(zipHeader(name, dir.Inode))
		}
		return err
	}
	r, err := store.OpenVersion(ctx, bucket, key, "")
	if err != nil {
		return err
	}
	defer r.Close()
	w, err := archive.CreateHeader(zipHeader(name, r.Inode()))
	if err != nil {
		return err
	}
	return r.WriteRange(ctx, w, 0, r.Inode().ContentLength())
}

// zipHeader describes an entry that is stored without compression, which would cost the node more
// than the rest of the download.
func zipHeader(name string, n *object.Inode) *zip.FileHeader {
	h := &zip.FileHeader{Name: name, Method: zip.Store, Modified: time.Unix(0, n.Mtime).UTC()}
	switch {
	case n.IsDir():
		h.SetMode(fs.ModeDir | 0o755)
	case n.Type == object.TypeRegular:
		h.SetMode(fs.FileMode(n.Mode).Perm())
	default:
		h.SetMode(0o644)
	}
	return h
}

// zipTop returns the name of the archive, and of the directory that holds all its entries.
func zipTop(bucket, folder string) string {
	folder = strings.TrimSuffix(folder, "/")
	name := cmp.Or(folder[strings.LastIndex(folder, "/")+1:], bucket)
	return strings.ReplaceAll(zipSegment(name), ":", "%3A") // "C:" would name a drive
}

// zipPath turns a key, or the end of one, into a path that stays inside its directory. It keeps a
// final slash.
func zipPath(key string) string {
	segments := strings.Split(key, "/")
	for i, segment := range segments {
		if segment != "" || i < len(segments)-1 {
			segments[i] = zipSegment(segment)
		}
	}
	return strings.Join(segments, "/")
}

// zipSegment percent-encodes what an extractor could take for a separator or a parent directory, or
// could drop from a name: backslashes, control characters, invalid UTF-8, and names of only dots
// and spaces. An empty name becomes "%".
func zipSegment(name string) string {
	dots := strings.Trim(name, ". ") == ""
	var b strings.Builder
	for len(name) > 0 {
		r, size := utf8.DecodeRuneInString(name)
		if dots || r == '\\' || unicode.IsControl(r) || r == utf8.RuneError && size == 1 {
			for _, c := range []byte(name[:size]) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		} else {
			b.WriteString(name[:size])
		}
		name = name[size:]
	}
	return cmp.Or(b.String(), "%")
}
