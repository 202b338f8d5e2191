package client

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A user without the write role on all buckets gets the same mount as any other. Its requests carry
// path hints, which a node needs where it cannot trust a file's label, and the tickets of open
// files, which it needs once they have no name.

// isRestricted reports whether a user lacks the write role on all buckets.
func isRestricted(l api.Login) bool { return l.Required && l.Role != "write" && l.Role != "owner" }

// ticketOf returns the ticket of an open file, or 0.
func (c *Client) ticketOf(ino object.InodeID) api.Ticket {
	if fl := c.Files.Get(ino); fl != nil {
		return api.Ticket(fl.Ticket.Load())
	}
	return 0
}

// referenceBackend registers open files.
type referenceBackend struct {
	session.ReferenceBackend
	pipeline *pipeline.Pipeline
	user     api.Login
	file     func(object.InodeID) *content.File
}

// Hold commits the creates of the files, if those are queued, and then fetches their tickets. A user
// who may read all buckets needs none.
func (b referenceBackend) Hold(ctx context.Context, inos []object.InodeID) error {
	if err := b.pipeline.Hold(ctx, inos); err != nil || !isRestricted(b.user) || b.user.Role != "" {
		return err
	}
	for _, ino := range inos {
		if fl := b.file(ino); fl != nil && fl.Ticket.Load() == 0 {
			if n, err := b.pipeline.GetAttr(ctx, ino); err == nil {
				fl.SetTicket(n.Ticket)
			}
		}
	}
	return nil
}
