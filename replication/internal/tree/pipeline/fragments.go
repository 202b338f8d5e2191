package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// changesInFragments takes the changes of names in split directories out of a batch, which then decides
// them. It may end the batch early. See "Split directories" in ../../mounts/delegations/DESIGN.md.
func (p *Pipeline) changesInFragments(ctx context.Context, b *namespace.Batch) (ops []txn.Operation, _ error) {
	var last *namespace.QueuedName
	for i := range b.Steps {
		step := &b.Steps[i]
		change := func(name namespace.QueuedName) {
			if name.At, last = step.At, &name; step.Notices != nil && step.Move == nil { // a rename's depend on its file
				name.Notices, step.Notices = *step.Notices, nil
			}
			ops = append(ops, txn.Operation{Partition: name.Dir.Partition(), Do: namespace.Half{Queued: last, Step: i + 1}})
		}
		switch at := step.Named; {
		case step.Host == 0:
		case step.Claim != nil:
			last.Marked, step.Claim = true, nil
		case step.Put != nil:
			put := *step.Put
			change(namespace.QueuedName{Dir: put.Dir, Name: put.Name, Inode: put.Delegated.ID, Type: put.Node.Type, Change: namespace.NameAdded,
				Marked: put.Delegated.Unfilled, Unused: put.Unused})
			put.Dir, step.Put = step.Host, &put
		case step.Unlink != nil:
			change(namespace.QueuedName{Dir: at.Dir, Name: at.Name, Inode: at.Inode, Change: namespace.NameRemoved})
			ops = append(ops, txn.Operation{Partition: at.Inode.Partition(),
				Do: namespace.Half{Hold: &namespace.Hold{Inode: at.Inode, Seen: step.Seen}, Step: i + 1}})
			*step = namespace.Step{Host: step.Host}
		case step.Rmdir != nil:
			change(namespace.QueuedName{Dir: at.Dir, Name: step.Rmdir.Name, Inode: at.Inode, Type: object.TypeDirectory, Change: namespace.NameRemoved})
		case step.Fill != nil:
			change(namespace.QueuedName{Dir: at.Dir, Name: at.Name, Inode: at.Inode, Change: namespace.NameUnmarked})
		case step.Move != nil:
			file, err := p.Coord.GetAttr(ctx, at.Inode)
			if err != nil && i == 0 {
				return ops, err
			} else if err != nil {
				b.Steps, b.Reserve = b.Steps[:i], false
				return ops, nil
			}
			change(namespace.QueuedName{Dir: at.Dir, Name: at.Name, Inode: at.Inode, Change: namespace.NameRenamed})
			change(namespace.QueuedName{Dir: step.Move.NewDir, Name: step.Move.NewName, Inode: at.Inode, Type: file.Type, Change: namespace.NameAdded,
				Unused: step.Move.Unused})
		}
	}
	return ops, nil
}
