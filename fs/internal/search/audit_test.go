package search

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads whole trees that nobody is changing, through each API.

func fileOf(n *object.Inode, data string) model.File {
	f := model.File{Data: data, Mode: n.Mode, Xattr: string(n.Xattrs[xattrName]), Number: model.Number(n.ID)}
	switch n.Type {
	case object.TypeDirectory:
		f.Type = model.Directory
	case object.TypeSymlink:
		f.Type, f.Data = model.Symlink, n.Target
	}
	return f
}

// view is one API's way through a tree. Its keys are relative to the top.
type view struct {
	// open returns an inode, which is that of an entry unless the key is empty, and a regular file's content.
	open func(key string, entry object.DirEntry) (*object.Inode, string, error)
	list func(key string, dir *object.Inode, cursor string) (page []object.DirEntry, next string, _ error)
	// links says that the tree gets the counts of links.
	links bool
}

func (v view) read(tree *model.Tree) (*model.Tree, error) {
	tree.Files = map[string]model.File{}
	return tree, v.walk(tree, "", object.DirEntry{})
}

func (v view) walk(tree *model.Tree, key string, entry object.DirEntry) error {
	n, data, err := v.open(key, entry)
	if err != nil {
		return fmt.Errorf("reading %q: %w", key, err)
	}
	f := fileOf(n, data)
	if v.links && !n.IsDir() {
		f.Links = int(n.Nlink - n.VersionLinks)
	}
	tree.Files[key] = f
	for cursor, more := "", n.IsDir(); more; more = cursor != "" {
		var page []object.DirEntry
		if page, cursor, err = v.list(key, n, cursor); err != nil {
			return fmt.Errorf("listing %q: %w", key, err)
		}
		for _, e := range page {
			name := e.Name
			if e.Type == object.TypeDirectory {
				name += "/"
			}
			if !tree.NoSecrets || !model.IsSecret(name) {
				if err := v.walk(tree, key+name, e); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// readBucket reads a directory of a bucket through REST.
func (s *site) readBucket(name, prefix string, tree *model.Tree, links bool) (*model.Tree, error) {
	return view{
		links: links,
		open: func(key string, e object.DirEntry) (*object.Inode, string, error) {
			if key == "" {
				n, err := s.admin.Resolve(s.ctx, name, strings.TrimSuffix(prefix, "/"))
				return n, "", err
			}
			n, err := s.admin.GetAttr(s.ctx, e.Inode)
			if err != nil || n.Type != object.TypeRegular || n.Size == 0 {
				return n, "", err
			}
			found, err := s.readVersion(name, prefix+key, "")
			return n, found.data, err
		},
		list: func(_ string, dir *object.Inode, cursor string) ([]object.DirEntry, string, error) {
			return s.admin.ReadDir(s.ctx, dir.ID, cursor, 1000, false)
		},
	}.read(tree)
}

// readVersion reads a version of an object, or else the current one.
func (s *site) readVersion(bucket, key, id string) (fetched, error) {
	if !model.IsSecret(key) {
		return restStore{s.admin}.fetch(s.ctx, bucket, key, api.GetOptions{Version: id})
	}
	in := &s3.GetObjectInput{Bucket: &bucket, Key: &key}
	if id != "" {
		in.VersionId = &id
	}
	return s.gateway.fetch(s.ctx, in)
}

// readArena reads all that an arena has, with its versions if the model can know them.
func (s *site) readArena(a *arena, links bool) (*model.Tree, error) {
	tree, err := s.readBucket(bucket, a.prefix, &model.Tree{}, links)
	if len(tree.Files) == 0 { // the model knows whether the arena may be missing
		err = ignoring(err, object.KindNotFound)
	}
	if err != nil || !s.mayKeep.Load() {
		return tree, err
	}
	contents := map[string][]string{}
	versions, err := s.listVersions(bucket, a.prefix)
	for _, v := range slices.Backward(versions) {
		if key := string(v.Object.Key); err == nil && !v.Marker && !strings.HasSuffix(key, "/") {
			var found fetched
			found, err = s.readVersion(bucket, key, v.ID)
			key = strings.TrimPrefix(key, a.prefix)
			contents[key] = append(contents[key], found.data)
		}
	}
	if s.suspended.Load() { // which may destroy a null version at any time
		return tree, nil
	}
	tree.Versions = contents
	return tree, err
}

// listVersions returns the versions below a prefix, each key's latest first.
func (s *site) listVersions(bucket, prefix string) (all []api.Version, _ error) {
	for o := (api.ListOptions{Prefix: prefix}); ; {
		page, err := s.admin.Versions(s.ctx, bucket, o)
		if all, o.Cursor = append(all, page.Versions...), page.Cursor; err != nil || o.Cursor == "" {
			return all, err
		}
	}
}

// readSnapshot reads a directory of a snapshot through REST.
func (s *site) readSnapshot(snapshot api.Snapshot, prefix string) (*model.Tree, error) {
	r := s.admin.SnapshotReader(bucket, snapshot)
	return view{
		open: func(key string, _ object.DirEntry) (*object.Inode, string, error) {
			n, data, err := r.GetWithContent(s.ctx, prefix+key, 32<<10)
			if err != nil || n.Type != object.TypeRegular || int64(len(data)) == n.Size {
				return n, string(data), err
			}
			body, err := r.Open(s.ctx, prefix+key, 0, n.Size)
			if err != nil {
				return nil, "", err
			}
			defer body.Close()
			data, err = io.ReadAll(body)
			return n, string(data), err
		},
		list: func(key string, _ *object.Inode, cursor string) ([]object.DirEntry, string, error) {
			return r.ReadDir(s.ctx, prefix+key, cursor, 1000)
		},
	}.read(&model.Tree{NoSecrets: true, Renumbered: true})
}

// readSnapshot reads a directory of a snapshot through the mount's .snapshots.
func (m *mount) readSnapshot(name, prefix string) (*model.Tree, error) {
	ctx, source := m.site.ctx, m.core.Snapshots
	lookup := func(dir *history.Node, name string) (*history.Node, error) {
		return source.Lookup(ctx, dir, strings.TrimSuffix(name, "/"), func(uint64) *history.Node { return nil })
	}
	top, err := source.FindRoot(ctx, m.core.Root.ID, nil)
	for _, name := range []string{name, prefix} {
		if err == nil {
			top, err = lookup(top, name)
		}
	}
	if err != nil {
		return nil, err
	}
	nodes := map[string]*history.Node{"": top}
	return view{
		open: func(key string, e object.DirEntry) (_ *object.Inode, _ string, err error) {
			if key != "" {
				if nodes[key], err = lookup(nodes[strings.TrimSuffix(strings.TrimSuffix(key, "/"), e.Name)], e.Name); err != nil {
					return nil, "", err
				}
			}
			n := nodes[key]
			if n.Inode.Type != object.TypeRegular {
				return n.Inode, "", nil
			}
			file, err := source.Open(ctx, n, false)
			if err != nil {
				return nil, "", err
			}
			data := make([]byte, n.Inode.Size)
			size, err := source.Read(ctx, file, 0, data)
			return n.Inode, string(data[:size]), err
		},
		list: func(key string, _ *object.Inode, cursor string) ([]object.DirEntry, string, error) {
			ctx, done := m.core.Ops.Begin(ctx)
			defer done()
			return source.ReadDir(ctx, nodes[key], cursor, 1000)
		},
	}.read(&model.Tree{NoSecrets: true, Renumbered: true})
}

// audit reads an arena that nobody is changing, and records that. It returns nil if the world has ended.
func (s *site) audit(a *arena, links bool) (tree *model.Tree) {
	start := s.clock.Tick()
	if !s.persist("reading "+a.prefix, func() (err error) {
		tree, err = s.readArena(a, links)
		return err
	}) {
		return nil
	}
	a.noteAudit("through REST", tree, start, s.clock.Tick())
	return tree
}

// auditArenas reads every arena through REST, and most through S3 or a new mount.
func (w *world) auditArenas() {
	w.note("PHASE audit")
	s, rng := w.source.Load(), w.rng("audit")
	m := s.mount(defaultMounts, rng)
	if m == nil {
		w.failf(ruleFailedCall, "mounting after all faults have ended")
		return
	}
	defer m.unmount()
	for _, a := range w.arenas.followed() {
		if a.final = s.audit(a, true); a.final == nil {
			return
		}
		switch start := w.clock.Tick(); rng.IntN(3) {
		case 0:
			tree, err := s.gateway.readTree(w.ctx, a.prefix)
			if err != nil {
				w.failf(ruleFailedCall, "reading %s through S3 after all faults have ended: %v", a.prefix, err)
				return
			}
			a.noteAudit("through S3", tree, start, w.clock.Tick())
		case 1:
			m.arena.Store(a)
			p := &process{mount: m}
			p.readTree(a.top)
			p.forget()
		}
	}
}

// wantSame is a finding if a tree is not as it must be. It reports whether it is.
func (w *world) wantSame(rule, what string, want, found *model.Tree) bool {
	difference := want.Differs(found)
	if difference != "" {
		w.failf(rule, "%s: %s\nwant\n%vfound\n%v", what, difference, want, found)
	}
	return difference == ""
}

// purge deletes all that is below a prefix: uploads, versions, files and directories.
func (s *site) purge(bucket, prefix string) error {
	gone := func(err error) error { return ignoring(err, object.KindNotFound) }
	for cursor, more := "", true; more; more = cursor != "" {
		page, err := s.admin.Uploads(s.ctx, bucket, prefix, cursor, 1000)
		for _, u := range page.Uploads {
			err = errors.Join(err, gone(s.admin.AbortUpload(s.ctx, bucket, string(u.Key), u.ID)))
		}
		if cursor = page.Cursor; err != nil {
			return err
		}
	}
	for range 3 { // a deletion leaves a marker, and a directory can go only after its versions
		versions, err := s.listVersions(bucket, prefix)
		if err != nil || len(versions) == 0 {
			return err
		}
		for _, v := range slices.Backward(versions) {
			if key := string(v.Object.Key); strings.HasSuffix(key, "/") {
				err = ignoring(s.admin.Delete(s.ctx, bucket, key, api.Conditions{}), object.KindNotEmpty)
			} else {
				err = s.admin.DeleteVersion(s.ctx, bucket, key, v.ID)
			}
			if gone(err) != nil {
				return err
			}
		}
	}
	return object.Errorf(object.KindConflict, "%s/%s is not empty after three rounds of deleting", bucket, prefix)
}
