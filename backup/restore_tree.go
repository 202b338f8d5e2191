package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file restores the directories and the hard links, and hands out the files.

// parent is a directory on the way to the entry at hand.
type parent struct {
	path string
	id   object.InodeID
}

// files makes the directories as they come, and what is in them side by side. dirs are the directories' inodes in the order of
// the snapshot; 0: it could not be made.
func (t *restoring) files(outer context.Context, in *selection) (dirs []object.InodeID, err error) {
	g, ctx := errgroup.WithContext(outer)
	g.SetLimit(max(1, t.o.Jobs))
	above := []parent{{"", t.root}}
	order := restoreOrder{firsts: map[api.Name]chan struct{}{}}
	start := func(e *Entry, restore func(precedes string) error) {
		turn := order.add(e)
		g.Go(func() error {
			defer close(turn.done)
			if turn.after != nil {
				<-turn.after
			}
			return t.problem(ctx, e, restore(turn.precedes))
		})
	}
	for {
		e, rerr := t.next(in)
		if rerr == io.EOF || ctx.Err() != nil {
			break
		}
		if rerr != nil {
			err = rerr
			break
		}
		t.report.Entries++
		path := string(e.Path)
		for !strings.HasPrefix(path, above[len(above)-1].path) {
			above = above[:len(above)-1]
		}
		at := above[len(above)-1]
		name := path[len(at.path):]
		switch {
		case e.Missing != "":
			t.note(e.label(), "it is not in the backup: "+e.Missing)
		case path == "":
			dirs = append(dirs, t.root)
		case e.Link != "":
			start(e, func(string) error { return t.link(ctx, at.id, name, e) })
		case !e.Marker && e.Node.IsDir():
			id, derr := t.makeDir(ctx, at.id, strings.TrimSuffix(name, "/"), e)
			if err = t.problem(ctx, e, derr); err == nil {
				dirs = append(dirs, id)
				above = append(above, parent{path, id})
			}
		case t.exact:
			var have *api.HistoryEntry
			if have, err = t.presentAs(ctx, e); err == nil {
				start(e, func(precedes string) error { return t.put(ctx, e, precedes, have) })
			}
		case at.id == 0:
			t.note(e.label(), "its directory could not be created")
		default:
			start(e, func(string) error { return t.make(ctx, at.id, name, e) })
		}
		if err != nil {
			break
		}
	}
	return dirs, cmp.Or(g.Wait(), err, outer.Err())
}

// usual reports that a filesystem takes the name; others are made by their key.
func usual(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= object.MaxName && !strings.Contains(name, "/")
}

// makeDir makes a directory that is to be filled: its attributes come last, since they would change what is made in it.
func (t *restoring) makeDir(ctx context.Context, at object.InodeID, name string, e *Entry) (object.InodeID, error) {
	if at == 0 {
		return 0, object.Errorf(object.KindNotFound, "its directory could not be created")
	}
	if usual(name) {
		n, _, err := t.client.Make(ctx, at, name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o700})
		if err == nil {
			return n.ID, nil
		}
		if !object.IsKind(err, object.KindExists) {
			return 0, err
		}
		if n, err = t.client.Lookup(ctx, at, name); err != nil || n.IsDir() {
			return idOf(n), err
		}
	}
	// No path leads to it, or an object has the name.
	if _, err := t.client.Put(ctx, t.bucket, string(e.Path), nil, api.PutOptions{}); err != nil {
		return 0, err
	}
	n, err := t.client.Attributes(ctx, t.bucket, string(e.Path))
	return idOf(n), err
}

func idOf(n *object.Inode) object.InodeID {
	if n == nil {
		return 0
	}
	return n.ID
}

// link gives a file that is restored another of its names.
func (t *restoring) link(ctx context.Context, at object.InodeID, name string, e *Entry) (err error) {
	t.mu.Lock()
	file, ok := t.linked[e.Link]
	t.mu.Unlock()
	if !ok {
		t.note(e.label(), "it is a hard link to "+string(e.Link)+", which is missing")
		return nil
	}
	if usual(name) {
		_, err = t.client.Link(ctx, file.id, at, name)
	}
	if usual(name) && !object.IsKind(err, object.KindExists) {
		return err
	}
	if have, err := t.find(ctx, at, name, e); err == nil && have != nil && have.ID == file.id {
		return nil
	}
	return t.client.LinkObject(ctx, t.bucket, string(e.Link), api.Target{Key: e.Path})
}

// finishDirs gives the directories their attributes, now that nothing changes in them any more.
func (t *restoring) finishDirs(ctx context.Context, dirs []object.InodeID) error {
	in, err := t.dir.openSelection(t.snapshot, t.o.Path)
	if err != nil {
		return err
	}
	defer in.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, t.o.Jobs))
	for len(dirs) > 0 && ctx.Err() == nil {
		e, rerr := in.next()
		if rerr != nil {
			err = rerr
			break
		}
		if e.Missing != "" || e.Link != "" || e.Marker || !e.Node.IsDir() {
			continue
		}
		t.restoreACL(e)
		id := dirs[0]
		dirs = dirs[1:]
		if id != 0 {
			g.Go(func() error {
				err := t.finishDir(ctx, id, e)
				if e.Path == "" && object.IsKind(err, object.KindPermission) { // a policy, which an administrator can set by hand
					t.notePartial("", "some of its settings: "+err.Error())
					return nil
				}
				return t.problem(ctx, e, err)
			})
		}
	}
	return errors.Join(err, g.Wait())
}

func (t *restoring) finishDir(ctx context.Context, id object.InodeID, e *Entry) error {
	n := *e.Node.Inode
	if e.Path == "" {
		xattrs, err := t.restoreRoot(ctx, n.Xattrs)
		if err != nil {
			return err
		}
		n.Xattrs, n.Meta = xattrs, nil // the metadata says who owns the bucket
	}
	if err := t.dress(ctx, id, &n); err != nil {
		return err
	}
	if e.Path == "" {
		t.policy = n.Xattrs[policy.Attribute]
	}
	if !n.Implicit {
		return nil
	}
	err := t.client.Delete(ctx, t.bucket, string(e.Path), api.Conditions{}) // an object's key made it, and its last one ends it
	if object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return err
}
