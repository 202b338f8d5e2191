package replication

import (
	"context"
	"maps"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type underKey struct{ bucket, key string }

// UnderKey makes a change in place of a file that was found under a key (Write, SetAttr, SetXattr,
// RemoveXattr with this context) one of what the key names: it happens only if the key leads to that file at
// the moment of the change. KindNotFound: it leads to nothing; KindConflict: to another file. Nothing was
// changed then.
func UnderKey(ctx context.Context, bucket, key string) context.Context {
	return context.WithValue(ctx, underKey{}, underKey{bucket, key})
}

// inPlace applies a command that changes a file in place. Where it is one of what a key names, that is
// judged in the same entry, or, for a file that lives in another partition than its name, the name
// is held as it is while the file changes (DESIGN.md).
func (n *Node) inPlace(ctx context.Context, ino object.InodeID, cmd *namespace.Command) (*namespace.Result, error) {
	at, ok := ctx.Value(underKey{}).(underKey)
	if !ok {
		return n.do(ctx, ino.Partition(), cmd)
	}
	p, err := n.locate(ctx, at.bucket, at.key)
	if err != nil {
		return nil, err
	}
	if !p.found() {
		if err := n.unmoved(ctx, &p); err != nil {
			return nil, err
		}
		return nil, errNoObject()
	}
	name := &namespace.Named{Dir: p.dir, Name: p.name, Inode: ino}
	if p.isDir {
		name.Name += "/"
	}
	if versioned(cmd) && !p.isDir {
		if err := n.watch(ctx, ino, p.dir, p.name); err != nil {
			return nil, err
		}
	}
	var kept func(context.Context) error
	if enabled, _ := n.VersioningOf(p.bucket); enabled && versioned(cmd) && !p.isDir {
		if kept, err = n.keepBefore(withoutToken(ctx), &p, ino, cmd); err != nil {
			return nil, err
		}
	}
	if kept == nil && p.dir.Partition() == ino.Partition() {
		cmd.Epoch, cmd.Named = p.epoch, name
		return n.do(ctx, ino.Partition(), cmd)
	}
	return n.transact(ctx, plan{
		halves:  []half{{p.dir.Partition(), namespace.Half{Stay: name}}},
		decider: ino.Partition(),
		epoch:   p.epoch,
		fence:   kept,
		decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Splice: cmd.Splice, SetAttr: cmd.SetAttr, SetXattr: cmd.SetXattr}
		},
	})
}

// versioned reports whether a command changes what a version is made of: the content, its type, or metadata. Mode, owner, times
// and extended attributes, S3's tags among them, are the file's.
func versioned(cmd *namespace.Command) bool {
	a := cmd.SetAttr
	return cmd.Splice != nil || a != nil && (a.Size != nil || a.ContentType != nil || a.SetMeta)
}

// keepBefore keeps what a key leads to as a version, for a command that is about to change it in place. Call still while the name is
// held: everybody who comes by the key waits then, and who came between, and is not kept yet, makes this begin anew.
func (n *Node) keepBefore(ctx context.Context, p *place, ino object.InodeID, cmd *namespace.Command) (still func(context.Context) error, err error) {
	was, _, err := n.nowAt(ctx, p)
	if err != nil || was == nil || was.ID != ino {
		return nil, err // the entry says what became of it
	}
	if cmd.Splice != nil {
		if err := cmd.Splice.Cond.Check(was); err != nil {
			return nil, err
		}
	}
	done, err := n.spendOnCopy(ctx, p, was)
	if err != nil {
		return nil, err
	}
	defer done()
	changed := again{object.Errorf(object.KindConflict, "the object is changed all the time: try again")}
	if err := n.keepCopy(ctx, p, was, namespace.Cond{Version: was.Version}); err != nil {
		if object.IsKind(err, object.KindPrecondition) {
			err = changed
		}
		return nil, err
	}
	return func(ctx context.Context) error {
		now, err := n.GetAttr(ctx, ino)
		if err == nil && (now.Version != was.Version || now.ContentType != was.ContentType || !maps.Equal(now.Meta, was.Meta)) {
			return changed
		}
		return unlessStale(err)
	}, nil
}
