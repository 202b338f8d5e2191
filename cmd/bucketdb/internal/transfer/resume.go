package transfer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkpoint lets a later sync continue the transfer of one large file. It is a file in the user's
// cache directory, so that sync continues only what it began itself. Losing it costs the bytes that
// were transferred, and nothing else. A nil checkpoint records nothing.
type checkpoint struct {
	path string
	// Version identifies the source's content and attributes. Another version starts again.
	Version string `json:"version"`
	// Upload is the ID of a multipart upload. Its parts count only if their SHA-256 matches.
	Upload string `json:"upload,omitempty"`
	// Partial is the name of a download's temporary file, of which Synced bytes are durable.
	Partial string `json:"partial,omitempty"`
	Synced  int64  `json:"synced,omitempty"`
}

// Checkpoints says where large transfers record their progress. With the zero value they do not.
type Checkpoints struct {
	Dir       string
	Endpoints []string // identify the cluster
}

// loadCheckpoint returns the checkpoint of a transfer, which is empty for a new one.
func (m *Manager) loadCheckpoint(direction, local string, at remote.Location) *checkpoint {
	local, err := filepath.Abs(local)
	if m.Checkpoints.Dir == "" || err != nil {
		return nil
	}
	id := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", m.Checkpoints.Endpoints, direction, local, at))
	c := &checkpoint{path: filepath.Join(m.Checkpoints.Dir, fmt.Sprintf("%x.json", id[:16]))}
	if text, err := os.ReadFile(c.path); err != nil || json.Unmarshal(text, c) != nil {
		return &checkpoint{path: c.path}
	}
	return c
}

// save reports whether the transfer can be continued.
func (c *checkpoint) save() bool {
	if c == nil {
		return false
	}
	text, err := json.Marshal(c)
	return err == nil && os.MkdirAll(filepath.Dir(c.path), 0o700) == nil &&
		os.WriteFile(c.path+".new", text, 0o600) == nil && os.Rename(c.path+".new", c.path) == nil
}

func (c *checkpoint) remove() {
	if c != nil {
		_ = os.Remove(c.path) // one that stays names nothing that can be continued
	}
}

// isInterruption reports whether another attempt may succeed. After any other error, such as a
// full disk, the transferred bytes are dropped.
func isInterruption(ctx context.Context, err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindOverload, object.KindIncomplete:
		return true
	}
	return ctx.Err() != nil
}

// beginUpload continues the checkpoint's upload and returns its parts by number, or creates one.
func (m *Manager) beginUpload(ctx context.Context, c *checkpoint, size int64, to remote.Location, o api.PutOptions) (id string, stored map[int]api.Part, err error) {
	version := fmt.Sprint(size, o.Mtime.UnixNano(), o.Mode, o.UID, o.GID)
	if c != nil && c.Upload != "" {
		if c.Version == version {
			list, err := m.Client.Parts(ctx, to.Bucket, to.Key, c.Upload, 0, maxParts)
			if err == nil {
				stored = map[int]api.Part{}
				for _, p := range list.Parts {
					stored[p.Number] = p
				}
				return c.Upload, stored, nil
			} else if isInterruption(ctx, err) {
				return "", nil, err
			}
		}
		AbortUpload(ctx, m.Client, to, c.Upload)
	}
	up, err := m.Client.CreateUpload(ctx, to.Bucket, to.Key, o)
	if c != nil {
		c.Version, c.Upload = version, up.ID
	}
	return up.ID, nil, err
}

// isStored reports whether a part of an upload has the bytes of a section of the file.
func isStored(p api.Part, section *io.SectionReader) bool {
	if p.Size != section.Size() {
		return false
	}
	h := sha256.New()
	_, err := io.Copy(h, section)
	return err == nil && bytes.Equal(h.Sum(nil), p.SHA256)
}

// downloadResumably is download for a large file of a sync. It makes the temporary file durable
// after each part, and keeps it if it is interrupted.
func (m *Manager) downloadResumably(ctx context.Context, c *checkpoint, from remote.Location, path string) (err error) {
	obj, err := m.Client.Head(ctx, from.Bucket, from.Key, api.Conditions{})
	if err != nil {
		return err
	}
	if err := requireRegular(from, obj); err != nil {
		return err
	}
	content := &objectContent{files: m, from: from, obj: obj}
	defer content.close()
	if err := content.loadAttributes(ctx); err != nil {
		return err
	}
	m.Progress.Expect(obj.Size)
	f, err := c.openPartial(filepath.Dir(path), fmt.Sprint(obj.Inode, obj.Size, obj.ETag))
	if err != nil {
		return err
	}
	resumable := c.save()
	defer func() {
		if f.Close(); err == nil || !resumable || !isInterruption(ctx, err) {
			c.remove()
			_ = os.Remove(f.Name()) // unless it was renamed
		}
	}()
	m.Progress.Add(c.Synced)
	if err := f.Truncate(c.Synced); err != nil {
		return err
	}
	for content.off = c.Synced; c.Synced < obj.Size; c.save() {
		err := content.writeTo(ctx, f, min(obj.Size, c.Synced+cmp.Or(m.PartSize, partSize)))
		if err == nil {
			err = f.Sync()
		}
		if err != nil {
			return err
		}
		c.Synced = content.off
	}
	if err := f.Close(); err != nil {
		return err
	}
	return content.install(f.Name(), path)
}

// openPartial opens the temporary file of an interrupted download of this version, or creates one.
func (c *checkpoint) openPartial(dir, version string) (*os.File, error) {
	if localfs.IsName(c.Partial) {
		path := filepath.Join(dir, c.Partial)
		if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() && info.Size() >= c.Synced && c.Synced >= 0 && c.Version == version {
			if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
				return f, nil
			}
		}
		if err := localfs.IgnoreMissing(os.Remove(path)); err != nil {
			return nil, err
		}
	}
	c.Version, c.Partial, c.Synced = version, localfs.TemporaryName(), 0
	// It may stay for long, so it is private until it gets the object's mode.
	return os.OpenFile(filepath.Join(dir, c.Partial), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}
