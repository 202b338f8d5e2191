package versions

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Locate is where a version of a key stands, or would stand.
func (kp *Keeper) Locate(ctx context.Context, root object.InodeID, key, name string) (paths.Location, error) {
	epoch, err := kp.Paths.CurrentEpoch(ctx)
	if err != nil {
		return paths.Location{}, err
	}
	return kp.Paths.WithVersions().Walk(ctx, epoch, root, paths.VersionsDir+"/"+key+"\x00"+name)
}

// Noncurrent is a version that a key does not lead to any more.
type Noncurrent struct {
	Name  string
	Inode object.InodeID
	Born  int64
	Kind  byte
}

func (k *Noncurrent) IsMarker() bool { return k.Kind == kindMarker || k.Kind == kindNullMarker }

func (k *Noncurrent) null() bool { return k.Kind == kindNull || k.Kind == kindNullMarker }

// eachKept calls f for the versions of a key that it does not lead to any more, latest first, until it returns false. It reads a page at a time.
func (kp *Keeper) eachKept(ctx context.Context, root object.InodeID, key string, page int, f func(k Noncurrent) bool) error {
	for from := ""; ; {
		var list []Noncurrent
		more := false
		err := kp.Coord.Retry(ctx, func() error {
			p, err := kp.Locate(ctx, root, key, "")
			if list, more = nil, false; err != nil || !p.Found() {
				return err
			}
			_, entries, stored, err := kp.Paths.WithVersions().ReadEntries(ctx, nil, p.Dir, p.Name+from, page, false, false)
			if object.IsKind(err, object.KindStale) {
				return nil // the last one went meanwhile, and the directory with it
			}
			more = len(entries) == page
			for i, e := range entries {
				name, ours := strings.CutPrefix(stored[i], p.Name)
				if !ours {
					more = false
					break
				}
				if born, kind, ok := ParseName(name); ok {
					list = append(list, Noncurrent{name, e.Inode, born, kind})
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, k := range list {
			if !f(k) {
				return nil
			}
		}
		if !more || len(list) == 0 {
			return nil
		}
		from = list[len(list)-1].Name + "\x00"
	}
}

// List are the first ones of a key.
func (kp *Keeper) List(ctx context.Context, root object.InodeID, key string, limit int) (list []Noncurrent, err error) {
	err = kp.eachKept(ctx, root, key, limit, func(k Noncurrent) bool {
		list = append(list, k)
		return len(list) < limit
	})
	return list, err
}

// FindNull is the one without a number, or nil. It is looked for among all.
func (kp *Keeper) FindNull(ctx context.Context, root object.InodeID, key string) (found *Noncurrent, err error) {
	err = kp.eachKept(ctx, root, key, types.DefaultListLimit, func(k Noncurrent) bool {
		if k.null() {
			found = &k
		}
		return found == nil
	})
	return found, err
}

// LatestTime is the time of the latest version that a key has, or had.
func (kp *Keeper) LatestTime(ctx context.Context, p *paths.Location, v *control.Versioning, now *object.Inode) (int64, error) {
	at := v.Since
	if now != nil {
		at = max(at, now.Btime)
	}
	last, err := kp.List(ctx, p.Bucket, p.Key, 1)
	if len(last) > 0 {
		at = max(at, last[0].Born)
	}
	return at, err
}

// Find is the one with an id, or nil.
func (kp *Keeper) Find(ctx context.Context, root object.InodeID, key, id string) (k *Noncurrent, err error) {
	if id == NullVersion {
		return kp.FindNull(ctx, root, key)
	}
	born, kind, ok := ParseName(id)
	if !ok {
		return nil, nil
	}
	err = kp.Coord.Retry(ctx, func() error {
		p, err := kp.Locate(ctx, root, key, id)
		if err != nil || !p.Found() {
			return err
		}
		file, _, err := kp.Paths.EntriesUnder(ctx, p.Epoch, p.Dir, p.Name)
		if file != nil {
			k = &Noncurrent{id, file.Inode, born, kind}
		}
		return err
	})
	return k, err
}

// ImpliedMarker is the id of the delete marker that a key seems to have which leads to nothing, and whose latest version is none:
// somebody removed or renamed the file on a mount, or a node stopped between the two steps of a deletion.
func ImpliedMarker(latest *Noncurrent) string { return FormatName(latest.Born+1, kindMarker) }
