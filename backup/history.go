package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file lists a bucket through its history: all of it, or what has changed since the last run.

// historyReader reads a history entry by entry.
type historyReader struct {
	client *api.Client
	bucket string
	o      api.HistoryOptions
	page   []api.HistoryEntry
	ended  bool
}

// peek returns the next entry, or nil after the last one.
func (h *historyReader) peek(ctx context.Context) (*api.HistoryEntry, error) {
	for len(h.page) == 0 && !h.ended {
		page, err := h.client.History(ctx, h.bucket, h.o)
		if err != nil {
			return nil, err
		}
		h.page, h.o.Cursor, h.ended = page.Entries, page.Cursor, page.Cursor == ""
	}
	if len(h.page) == 0 {
		return nil, nil
	}
	return &h.page[0], nil
}

func (h *historyReader) skip() { h.page = h.page[1:] }

// versionsOf returns the entries of one key in the live bucket, the latest first.
func versionsOf(ctx context.Context, client *api.Client, bucket string, key api.Name) (all []api.HistoryEntry, err error) {
	list := historyReader{client: client, bucket: bucket, o: api.HistoryOptions{Prefix: string(key)}}
	for ; ; list.skip() {
		h, err := list.peek(ctx)
		if err != nil || h == nil || h.Key != key {
			return all, err
		}
		all = append(all, *h)
	}
}

// errNoBase ends a run whose earlier snapshot cannot stand for what has not changed. The next attempt
// lists the whole bucket.
var errNoBase = errors.New("the last backup cannot be built upon")

const customerKeyMissing = "it is encrypted with a customer-provided key (SSE-C), which a backup does not have"

// addHistory queues the entries of the history, and between them the unchanged ones of the base.
func (r *run) addHistory(ctx context.Context) error {
	var saved savedVersions
	for key := api.Name("\x00"); ; r.history.skip() { // no key has a NUL in it
		h, err := r.history.peek(ctx)
		if err != nil {
			return r.explainHistory(ctx, err)
		}
		if err := r.addUnchanged(ctx, h); err != nil || h == nil {
			return err
		}
		if h.Key != key {
			key, saved = h.Key, r.savedAt(h.Key)
		}
		if h.Gone {
			continue
		}
		if err := r.addListed(ctx, h, saved); err != nil {
			return err
		}
	}
}

// explainHistory says what a failure to list means for the run.
func (r *run) explainHistory(ctx context.Context, err error) error {
	switch {
	case r.base != nil && ctx.Err() == nil && !object.IsKind(err, object.KindUnavailable):
		return errNoBase // if the base is not the cause, the next attempt has the error too
	case r.head.Source != nil && object.IsKind(err, object.KindStale):
		return errDeleted(r.head.Source.Name)
	case object.IsKind(err, object.KindCorrupt):
		return noHistoryError{err}
	}
	return err
}

// noHistoryError ends a run that cannot list the history. A walk can skip a damaged directory.
type noHistoryError struct{ error }

// addUnchanged queues the entries of the base that precede a changed key, or all if that is nil.
func (r *run) addUnchanged(ctx context.Context, changed *api.HistoryEntry) error {
	if r.base == nil {
		return nil
	}
	for ; r.base.at != nil && (changed == nil || r.base.at.Path < changed.Key); r.base.advance() {
		e := r.base.at
		if e.Missing != "" && !e.CustomerKey { // it may be readable by now
			return errNoBase
		}
		var old *Entry
		if r.dir.has(e.Pieces) {
			old = e
		}
		if err := r.addVersion(ctx, *e, old); err != nil {
			return err
		}
	}
	if r.base.err != nil {
		return errNoBase
	}
	return nil
}

// entryOf returns what a snapshot records of an entry of the history, without its content.
func entryOf(h *api.HistoryEntry) Entry {
	e := Entry{Path: h.Key, Node: h.Node, VersionID: h.ID, Noncurrent: h.Noncurrent, Marker: h.Marker,
		Retention: h.Retention, LegalHold: h.LegalHold, Encrypted: h.Encrypted, CustomerKey: h.CustomerKey, Edited: h.Edited, Missing: h.Unreadable}
	if h.CustomerKey {
		e.Node, e.Missing = api.Inode{}, customerKeyMissing
	}
	if n := e.Node.Inode; n != nil {
		n.Ticket, n.Room, n.RoomIn = 0, nil, 0 // they are about the request, and would make each list differ
	}
	return e
}

func (r *run) addListed(ctx context.Context, h *api.HistoryEntry, saved savedVersions) error {
	e := entryOf(h)
	if !r.head.History && !e.IsCurrent() {
		return nil
	}
	if h.Unreadable != "" {
		if err := r.checkDenied(ctx, &e); err != nil {
			return err
		}
	}
	var old *Entry
	if n := e.Node.Inode; n != nil {
		old = saved.find(r.dir, n)
	}
	return r.addVersion(ctx, e, old)
}

// checkDenied returns a byKeyError if an entry that the history has only named is a current file which
// the policy hides in the run's snapshot. The live bucket shows it to a user who reads all buckets.
func (r *run) checkDenied(ctx context.Context, e *Entry) error {
	if r.head.Source == nil || !e.IsCurrent() {
		return nil
	}
	if _, err := r.source.attr(ctx, place{key: string(e.Path)}); errors.As(err, &byKeyError{}) {
		return err
	}
	return nil
}

// listAgain gives a job whose inode no longer has the listed version the inode that has it now. If that
// version is gone, the key's current file takes the place of a current one, with its own attributes.
func (r *run) listAgain(ctx context.Context, j *job) error {
	all, err := versionsOf(ctx, r.client, r.bucket, j.entry.Path)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(h api.HistoryEntry) bool { return h.ID == j.entry.VersionID })
	if i < 0 && len(all) > 0 && !j.entry.Noncurrent && !all[0].Noncurrent {
		i = 0
	}
	if i < 0 || all[i].Marker {
		return object.Errorf(object.KindNotFound, "it was deleted during the backup")
	}
	e := entryOf(&all[i])
	r.withholdEncrypted(&e)
	if e.Missing != "" {
		return object.Errorf(object.KindPermission, "%s", e.Missing)
	}
	e.Noncurrent = j.entry.Noncurrent
	j.entry, j.id, j.kind, j.replaced = e, e.Node.ID, e.Node.Type, true
	return nil
}

// addVersion queues an entry that has all its attributes. old has its content, or is nil.
func (r *run) addVersion(ctx context.Context, e Entry, old *Entry) error {
	r.withholdEncrypted(&e)
	j := &job{entry: e, listed: true, complete: true}
	j.entry.Link, j.entry.Pieces = "", nil
	if e.Edited {
		r.editedKey = e.Path
	}
	j.edited = r.head.History && r.editedKey == e.Path
	n := e.Node.Inode
	if n == nil || e.Marker {
		return r.add(ctx, j)
	}
	if j.id, j.kind = n.ID, n.Type; e.mayHaveLinks() {
		r.noteLink(j)
	}
	if old != nil {
		j.entry.Pieces = old.Pieces
	}
	j.complete = old != nil || j.entry.Link != "" || n.Type != object.TypeRegular || n.Size == 0
	return r.add(ctx, j)
}
