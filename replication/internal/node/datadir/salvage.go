package datadir

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// "Salvage" in replication/internal/wal/DESIGN.md has the steps, and what a crash leaves.

const (
	// stoppedName is the file that a clean stop leaves. It has each partition's applied index.
	stoppedName = "STOPPED"
	// salvagingName is the file that an unfinished salvage leaves. It has the loss.
	salvagingName = "SALVAGING"
	newWALName    = "wal.new"
	opSalvage     = vfs.Op("salvage.write")

	// termMargin keeps new terms above those of lost records.
	termMargin = 1 << 10
	applyBatch = 64
)

// Loss describes what a damaged log has lost. Its zero value means nothing.
type Loss struct {
	// Periods are the times in which the unreadable parts of the log were written.
	Periods []LostPeriod
	// Entries counts, by partition, the log entries that are certainly gone.
	Entries map[object.PartitionID]uint64
	// Uncertain lists the partitions whose newest entries may be gone too.
	Uncertain []object.PartitionID
}

// LostPeriod is an unreadable part of the log.
type LostPeriod struct {
	Segment       string
	Offset        int64
	After, Before time.Time // zero: from the start, or until the end
}

// Any reports whether an acknowledged change may be gone.
func (l *Loss) Any() bool { return len(l.Entries) > 0 || len(l.Uncertain) > 0 }

// appliedIndexes encodes how far each partition's stored state has got.
func appliedIndexes(db *meta.Stores, partitions int) []byte {
	list := make([]uint64, partitions+1)
	for p := range list {
		list[p] = db.Partition(object.PartitionID(p)).Applied()
	}
	b, _ := json.Marshal(list) // numbers always encode
	return b
}

// MarkStopped records that db has every acknowledged change, so that the log can be lost without
// harm. Call it just before closing db, in a node that had started and has closed its replicas. The
// mark counts only if db then closes cleanly.
func (d *Dir) MarkStopped(db *meta.Stores) {
	err := vfs.WriteBytes(d.FS, opSalvage, filepath.Join(d.MetadataPath, stoppedName), 0o644, appliedIndexes(db, int(d.partitions.Load())))
	if err != nil {
		d.Log.Warn("cannot record the clean stop", "err", err)
	}
}

// removeMark removes a file of the metadata path durably, if it exists.
func (d *Dir) removeMark(name string) error {
	path := filepath.Join(d.MetadataPath, name)
	if _, err := d.FS.Stat(OpRead, path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := d.FS.Remove(opSalvage, path); err != nil {
		return err
	}
	return d.FS.SyncDir(opSalvage, d.MetadataPath)
}

// Salvage replaces the damaged log of a stopped node that has no peers, keeping every entry that
// can be read. It returns what is lost. Without force it changes nothing. It fails with KindInvalid
// if the log is intact, or other nodes have its data.
func Salvage(ctx context.Context, d *Dir, force bool) (loss *Loss, err error) {
	s, err := openMember(d)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if hasOthers(s.id) {
		return nil, object.Errorf(object.KindInvalid, "node %s has peers: start it, and they replace a damaged log", s.id.Node)
	}
	if log, err := d.openLoneWAL(s.meta, s.store.Partitions); err == nil {
		return nil, errors.Join(object.Errorf(object.KindInvalid, "the log in %s is not damaged: start the node", d.MetadataPath), log.Close())
	} else if !object.IsKind(err, object.KindCorrupt) {
		return nil, err
	}
	found, loss, err := s.assess()
	if err != nil || !force {
		return loss, err
	}
	return loss, s.salvage(ctx, found, loss)
}

// openLoneWAL is openWAL for a member without peers, whose log must reach as far as db.
func (d *Dir) openLoneWAL(db *meta.Stores, partitions int) (*wal.Log, error) {
	if _, err := d.FS.Stat(OpRead, filepath.Join(d.MetadataPath, salvagingName)); err == nil {
		return nil, object.Errorf(object.KindCorrupt, "the salvage of the log in %s was interrupted", d.MetadataPath)
	}
	entries, err := d.FS.ReadDir(OpRead, d.WALPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == wal.Suffix }) {
		return nil, object.Errorf(object.KindCorrupt, "the log %s is missing", d.WALPath())
	}
	log, err := d.openWAL()
	if err != nil {
		return nil, err
	}
	for p := range object.PartitionID(partitions + 1) {
		last, err := log.Group(p).LastIndex()
		snapshot, _, _ := log.Group(p).Snapshot()
		if end, applied := max(last, snapshot), db.Partition(p).Applied(); err == nil && (end == 0 || end < applied) {
			err = object.Errorf(object.KindCorrupt, "the metadata of partition %d has entry %d, but the log %s ends at %d: "+
				"the log was lost or replaced", p, applied, d.WALPath(), end)
		}
		if err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	return log, nil
}

// assess reads what is left of the log, and compares it with the metadata.
func (s *stoppedNode) assess() (*wal.Salvaged, *Loss, error) {
	d := s.dir
	found, err := wal.Salvage(d.FS, d.WALPath(), func(p object.PartitionID) uint64 { return s.meta.Partition(p).Applied() })
	if err != nil {
		return nil, nil, err
	}
	begun, err1 := ReadPrefix(d.FS, OpRead, filepath.Join(d.MetadataPath, salvagingName), maxPlan)
	stopped, err2 := ReadPrefix(d.FS, OpRead, filepath.Join(d.MetadataPath, stoppedName), maxPlan)
	if err := errors.Join(err1, err2); err != nil {
		return nil, nil, err
	}
	loss := &Loss{}
	if begun != nil && json.Unmarshal(begun, loss) == nil { // the metadata no longer shows the gaps
		return found, loss, nil
	}
	if bytes.Equal(stopped, appliedIndexes(s.meta, s.store.Partitions)) {
		return found, &Loss{}, nil
	}
	loss = &Loss{Entries: map[object.PartitionID]uint64{}}
	behind := false // the log has lost its end without a trace
	for p, g := range found.Groups {
		behind = behind || g.Whole && g.Last < s.meta.Partition(p).Applied()
	}
	for _, p := range s.partitions() {
		g, applied := found.Groups[p], s.meta.Partition(p).Applied()
		if g == nil || !g.Whole || behind {
			loss.Uncertain = append(loss.Uncertain, p)
		}
		if g == nil {
			continue
		}
		from, err := group.ReplayedThrough(g.SnapshotIndex, g.Snapshot, applied)
		if err != nil {
			return nil, nil, err
		}
		missing := g.Last - min(from, g.Last)
		for index := range g.Entries {
			if index > from {
				missing--
			}
		}
		if missing > 0 {
			loss.Entries[p] = missing
		}
	}
	for _, x := range found.Damage {
		if loss.Any() {
			loss.Periods = append(loss.Periods, LostPeriod(x))
		}
	}
	return found, loss, nil
}

// salvage applies the readable entries, and starts a new log from the result. It reopens s.meta.
func (s *stoppedNode) salvage(ctx context.Context, found *wal.Salvaged, loss *Loss) error {
	d := s.dir
	if s.meta.Partition(object.Control).Applied() == 0 && (found.Groups[object.Control] == nil || len(found.Groups[object.Control].Entries) == 0) {
		return object.Errorf(object.KindCorrupt, "neither the log nor the metadata in %s has the node's settings: restore it from a backup", d.MetadataPath)
	}
	b, err := json.Marshal(loss)
	if err == nil {
		err = vfs.WriteBytes(d.FS, opSalvage, filepath.Join(d.MetadataPath, salvagingName), 0o644, b)
	}
	if err != nil {
		return err
	}
	for _, p := range s.partitions() {
		if err := s.applySalvaged(ctx, p, found.Groups[p]); err != nil {
			return err
		}
	}
	err = s.meta.Close() // which makes it durable
	if s.meta = nil; err != nil {
		return err
	}
	if s.meta, err = d.OpenMetadata(); err != nil {
		return err
	}
	if err := s.writeNewWAL(found, loss.Any()); err != nil {
		return err
	}
	if _, err := d.FS.Stat(OpRead, d.WALPath()); err == nil {
		if _, err := d.quarantineWAL(); err != nil {
			return err
		}
	}
	if err := d.FS.Rename(opSalvage, filepath.Join(d.MetadataPath, newWALName), d.WALPath()); err != nil {
		return err
	}
	if err := d.FS.SyncDir(opSalvage, d.MetadataPath); err != nil {
		return err
	}
	return d.removeMark(salvagingName)
}

func (s *stoppedNode) machine(p object.PartitionID) *access.Machine {
	keys, bytes := s.meta.MaxTxn()
	return access.NewMachine(namespace.Options{Partition: p, Store: s.meta.Partition(p), MaxKeys: keys, MaxBytes: bytes, Logger: s.log})
}

// applySalvaged applies a partition's readable entries in order. An entry checks its own conditions,
// so one that depended on a lost entry is refused.
func (s *stoppedNode) applySalvaged(ctx context.Context, p object.PartitionID, g *wal.SalvagedGroup) error {
	if g == nil {
		return nil
	}
	var entries []group.Entry
	for _, index := range slices.Sorted(maps.Keys(g.Entries)) {
		if e := g.Entries[index]; e.Type == raft.LogCommand {
			entries = append(entries, group.Entry{Index: e.Index, Term: e.Term, Data: e.Data})
		}
	}
	machine := s.machine(p)
	for batch := range slices.Chunk(entries, applyBatch) {
		if _, err := machine.Apply(batch); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	return nil
}

// writeNewWAL writes a log, beside the old one, in which each partition continues from its state.
// After a loss, indexes jump and chunk deletion is paused, for the reasons of a recovery.
func (s *stoppedNode) writeNewWAL(found *wal.Salvaged, lossy bool) (err error) {
	d, dir := s.dir, filepath.Join(s.dir.MetadataPath, newWALName)
	left, err := d.FS.ReadDir(OpRead, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range left {
		if err := d.FS.Remove(opSalvage, filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	log, err := wal.Open(wal.Options{FS: d.FS, Dir: dir, SegmentBytes: d.WALSegment, Logger: d.Log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	for _, p := range s.partitions() {
		machine, now := s.machine(p), time.Now()
		r := group.Renewal{Index: machine.Applied() + 1, Term: uint64(now.Unix()), Time: now, // above any term that elections reach
			Members: []group.Member{{ID: s.name(p), Address: string(s.id.Node), Voter: true}}}
		if g := found.Groups[p]; g != nil && g.Term > 0 {
			r.Index, r.Term = max(r.Index, g.Last+1), g.Term+termMargin
		}
		if lossy {
			r.Index += recovery.Jump
		}
		if p == object.Control {
			if r.Command, err = s.firstControlEntry(machine, lossy, now); err != nil {
				return err
			}
		}
		if err := group.Relog(group.Config{ID: p, Node: s.name(p), Log: log.Group(p), Machine: machine}, r); err != nil {
			return err
		}
	}
	return nil
}

// firstControlEntry confirms that the node has no peers. After a loss, it returns the entry that
// sets the setting hold.
func (s *stoppedNode) firstControlEntry(machine *access.Machine, lossy bool, now time.Time) ([]byte, error) {
	v, err := machine.Local()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	state, err := v.Control()
	if err != nil {
		return nil, object.Errorf(object.KindCorrupt, "the node's settings are among what is lost: restore it from a backup: %w", err)
	}
	for _, n := range state.Nodes {
		if n.ID != s.id.Node && n.Life != control.NodeRemoved {
			return nil, object.Errorf(object.KindCorrupt, "node %s had just joined, so this node cannot continue alone: restore it from a backup", n.ID)
		}
	}
	if !lossy {
		return nil, nil
	}
	settings := state.Settings
	settings.Hold = true
	data, err := (&control.Command{Configure: &settings}).Encode()
	if err != nil {
		return nil, err
	}
	return (&namespace.Command{Now: now.UnixNano(), Control: data}).Encode()
}
