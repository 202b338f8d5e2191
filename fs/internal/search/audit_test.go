package search

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads whole trees that nobody is changing, through each API.

func fileOf(n *object.Inode, data string) model.File {
	f := model.File{Data: data, Mode: n.Mode, Xattr: string(n.Xattrs[xattrName]), Number: model.Number(n.ID),
		Owner: ownerOf(n.UID, n.GID), Attributes: attributesOf(n), S3: xattrsOf(n, true), Mtime: n.Mtime}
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
	for o, seen := (api.ListOptions{Prefix: prefix}), map[string]bool{}; !seen[o.Cursor]; {
		seen[o.Cursor] = true
		page, err := s.admin.Versions(s.ctx, bucket, o)
		if all, o.Cursor = append(all, page.Versions...), page.Cursor; err != nil || o.Cursor == "" {
			return all, err
		}
	}
	return nil, fmt.Errorf("the listing of versions repeats itself after %s", versionIDs(all))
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

// auditArenas reads every arena through REST, and again through S3 or a new mount.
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
		m.arena.Store(a)
		p, start := &process{mount: m}, w.clock.Tick()
		through, read := "a new mount", p.readArena
		if oneIn(rng, 2) {
			through, read = "S3", func() (*model.Tree, error) { return s.gateway.readTree(w.ctx, a.prefix) }
		}
		tree, err := read()
		if err == nil {
			a.noteAudit("through "+through, tree, start, w.clock.Tick())
			err = s.compareVersions(p, a, fmt.Sprint(rng.IntN(2)))
		}
		if err != nil {
			w.failf(ruleFailedCall, "reading %s through %s after all faults have ended: %v", a.prefix, through, err)
		}
	}
}

// compareVersions checks that S3 and a mount have the versions of a shared name that REST has.
func (s *site) compareVersions(p *process, a *arena, name string) error {
	key := mainDirs[0] + name
	all := a.final.Versions[key]
	if all == nil || a.dirs[0] == 0 { // a failover may have taken the directory, and left its versions
		return nil
	}
	noncurrent := all
	if _, exists := a.final.Files[key]; exists {
		noncurrent = all[:len(all)-1]
	}
	throughS3, s3Err := s.gateway.readVersions(s.ctx, a.prefix+key)
	onMount, err := p.readVersions(model.Spot{Dir: a.dirs[0], Name: name})
	if err = errors.Join(err, s3Err); err == nil && (!slices.Equal(throughS3, all) || !slices.Equal(onMount, slices.Sorted(slices.Values(noncurrent)))) {
		s.failf("the APIs show different versions", "%s has %.12q through REST, %.12q through S3, and %.12q in .versions", a.prefix+key, all, throughS3, onMount)
	}
	return err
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
			} else if bucket == vault || bucket == dated {
				err = s.deleteRetained(bucket, key, v.ID)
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
