package fs

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A user without the write role on all buckets gets the same mount as any other. Its requests carry
// path hints, which a node needs where it cannot trust a file's label, and the tickets of open
// files, which it needs once they have no name.

// whoAmI returns the user's role on all buckets, if the Backend can report it.
func whoAmI(ctx context.Context, b Backend) (l api.Login, err error) {
	who, ok := b.(interface {
		WhoAmI(ctx context.Context) (api.Login, error)
	})
	if !ok {
		return l, nil
	}
	if l, err = who.WhoAmI(ctx); object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindNotSupported) {
		return api.Login{}, nil // an older node, which admits only users with a role on all buckets
	}
	return l, err
}

// isRestricted reports whether a user lacks the write role on all buckets.
func isRestricted(l api.Login) bool { return l.Required && l.Role != "write" && l.Role != "owner" }

// restrict adapts the mount to a user without the write role on all buckets. It replaces the
// backend and the context, so it runs before any component captures them.
func (f *filesystem) restrict(l api.Login) {
	if !isRestricted(l) {
		return
	}
	f.nodes.PathHints = true
	f.ctx = api.WithTickets(api.WithWays(f.ctx, f.nodes.Hints), f.ticketOf)
	f.backend = &restrictedBackend{Backend: f.backend, core: f.core}
	if lacksLabels(l) {
		f.restrictWithoutLabels(l)
	}
}

// ticketOf returns the ticket of an open file, or 0.
func (c *core) ticketOf(ino object.InodeID) api.Ticket {
	if fl := c.files.get(ino); fl != nil {
		return api.Ticket(fl.ticket.Load())
	}
	return 0
}

// restrictedBackend keeps the hints and tickets of such a user's files complete.
type restrictedBackend struct {
	Backend
	core *core
}

func (b *restrictedBackend) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f api.RenameFlags) error {
	b.core.nodes.BeginRename(icache.Dentry{Dir: dir, Name: name}, icache.Dentry{Dir: newDir, Name: newName}, f.Exchange)
	return b.Backend.Rename(ctx, dir, name, newDir, newName, f)
}

// Hold also fetches the tickets of files that were opened while their creates were queued.
func (b *restrictedBackend) Hold(ctx context.Context, inos []object.InodeID) error {
	err := b.Backend.Hold(ctx, inos) // it commits those creates
	for _, ino := range inos {
		if fl := b.core.files.get(ino); err == nil && fl != nil && fl.ticket.Load() == 0 && !b.core.readsAll {
			if n, err := b.Backend.GetAttr(ctx, ino); err == nil {
				fl.ticket.Store(n.Ticket)
			}
		}
	}
	return err
}
