package api

import (
	"context"
	"fmt"
	"strconv"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Ticket shows that a user was given a file while it had a name, or has created it without one. Only
// users without a role on all buckets get and need tickets. Its text has 16 hexadecimal digits.
type Ticket uint64

// MarshalText implements encoding.TextMarshaler.
func (t Ticket) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%016x", uint64(t)), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Ticket) UnmarshalText(b []byte) error {
	n, err := strconv.ParseUint(string(b), 16, 64)
	if err != nil {
		return object.Errorf(object.KindInvalid, "%.40q is not a ticket, which has 16 hexadecimal digits", b)
	}
	*t = Ticket(n)
	return nil
}

type ticketsKey struct{}

// WithTickets returns a context in which calls by inode ID send their files' tickets. tickets
// returns 0 for a file without one.
func WithTickets(ctx context.Context, tickets func(object.InodeID) Ticket) context.Context {
	return context.WithValue(ctx, ticketsKey{}, tickets)
}

// ticketOf returns the ticket that ctx has for a file, or 0.
func ticketOf(ctx context.Context, ino object.InodeID) Ticket {
	if tickets, _ := ctx.Value(ticketsKey{}).(func(object.InodeID) Ticket); tickets != nil {
		return tickets(ino)
	}
	return 0
}

// addTickets adds the tickets of a call's files.
func (k *call) addTickets(ctx context.Context, add func(name, value string)) {
	for _, ino := range k.inodes {
		if t := ticketOf(ctx, ino); t != 0 {
			text, _ := t.MarshalText() // it never fails
			add(HeaderTicket, string(text))
		}
	}
}
