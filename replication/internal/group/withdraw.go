package group

import (
	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file takes back the entries that a group of one cannot apply. See "Withdrawing entries" in
// DESIGN.md.

// noteUnapplied records the first of some entries that the machine's damage has kept from being applied,
// if they were proposed in this tenure. An older entry may have been acknowledged before a crash.
func (g *Group) noteUnapplied(entries []Entry, cause error) {
	if object.IsKind(cause, object.KindCorrupt) && entries[0].Term == g.ready.Load() {
		g.unapplied.Store(max(entries[0].Index, g.cfg.Machine.Applied()+1))
	}
}

// withdraw deletes the log from that entry on, unless another replica may have it. Raft has stopped.
func (g *Group) withdraw() error {
	first := g.unapplied.Load()
	if first == 0 || len(g.servers()) != 1 {
		return nil
	}
	last, err := g.cfg.Log.LastIndex()
	for index := first; index <= last && err == nil; index++ {
		var entry raft.Log
		if err = g.cfg.Log.GetLog(index, &entry); err == nil && entry.Type == raft.LogConfiguration {
			return nil
		}
	}
	if err == nil {
		err = g.cfg.Log.DeleteRange(first, last)
	}
	g.withdrawn.Store(err == nil)
	return err
}

// Withdrawn reports whether the group has stopped at damage to its machine, and has taken back the entries
// that it could not apply. It can then be opened again.
func (g *Group) Withdrawn() bool { return g.withdrawn.Load() }
