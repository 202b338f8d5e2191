package versions

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// plan is a batch with its versions, and what has to happen before its entry.
type plan struct {
	batch  namespace.Batch
	unmade []unmadeMirror
	links  map[object.PartitionID][]namespace.PutDentry // into the mirrors in other partitions
}

// unmadeMirror is a path of mirrors of which the batch's entry can create only the last few.
type unmadeMirror struct {
	of     *paths.Location
	except int
}

// mirror is the deepest directory that exists on the path to a mirror, and the names below it.
type mirror struct {
	dir     object.InodeID
	missing []string
}

// planner follows a batch's steps through one view of each partition. It changes nothing.
type planner struct {
	plan
	vs        *Store
	partition object.PartitionID
	dirs      *paths.BatchLocator
	views     map[object.PartitionID]*namespace.View
	mirrors   map[object.InodeID]mirror // by the directory that they mirror
	newDirs   map[newDir]bool           // the mirrors that the entry creates

	apart     bool // the step is in a split directory, and its entry links no version
	unchecked bool // an earlier step has conditions that only the entry evaluates
	// The effects of the steps so far:
	files  map[object.Spot]*object.Inode // what they have put at a name, or nil
	born   map[object.InodeID]bool       // the directories that they create
	latest map[object.Spot]int64         // the birth time of the last file that left a name
	taken  map[object.Spot]bool          // the names of versions, by the directory of their key
}

type newDir struct {
	below object.InodeID
	path  string
}

// errSplit ends a batch before a step that needs the earlier ones committed.
var errSplit = errors.New("the step starts another batch")

// errElsewhere is about a file that lives in another partition than its name. No delegation covers it.
var errElsewhere = errors.New("its file is in another partition")

// plan reads what the steps of b do to versions. It sets the birth times in their Puts.
func (vs *Store) plan(ctx context.Context, id object.PartitionID, b namespace.Batch) (*plan, error) {
	if s := vs.Cluster.State(); s == nil || len(s.Versioned) == 0 {
		return &plan{batch: b}, nil
	}
	b.Steps = slices.Clone(b.Steps)
	pl := &planner{plan: plan{batch: b, links: map[object.PartitionID][]namespace.PutDentry{}}, vs: vs, partition: id,
		dirs: vs.locatorFor(ctx, b.Steps), views: map[object.PartitionID]*namespace.View{}, mirrors: map[object.InodeID]mirror{},
		newDirs: map[newDir]bool{}, files: map[object.Spot]*object.Inode{}, born: map[object.InodeID]bool{},
		latest: map[object.Spot]int64{}, taken: map[object.Spot]bool{}}
	defer pl.closeViews()
	for i := range b.Steps {
		if err := pl.step(ctx, i); err != nil && i == 0 {
			return nil, err
		} else if err != nil { // an error belongs to the first step, so the mount has to send this one again
			pl.batch.Steps, pl.batch.Reserve = b.Steps[:i], false
			break
		}
		pl.unchecked = pl.unchecked || b.Steps[i].Unlink == nil && b.Steps[i].Claim == nil
	}
	return &pl.plan, nil
}

func (pl *planner) step(ctx context.Context, i int) error {
	step := &pl.batch.Steps[i]
	var at object.Spot
	switch pl.apart = step.Host != 0; {
	case step.Put != nil:
		at = object.Spot{Dir: step.Put.Dir, Name: step.Put.Name}
	case step.Unlink != nil:
		at = object.Spot{Dir: step.Unlink.Dir, Name: step.Unlink.Name}
	case step.Move != nil:
		at = object.Spot{Dir: step.Move.NewDir, Name: step.Move.NewName}
	default:
		return nil
	}
	p, err := pl.dirs.Locate(at.Dir, at.Name)
	if err != nil {
		return err
	}
	if put := step.Put; put != nil && put.Node.IsDir() {
		pl.dirs.AddDir(put.Delegated.ID, p)
		pl.born[put.Delegated.ID] = true
		return nil
	}
	if p == nil {
		return nil
	}
	v := pl.vs.Cluster.Versioning(p.Bucket)
	if v == nil { // the bucket was deleted
		return nil
	}
	if step.Put == nil && p.Dir != at.Dir { // the node has learned of a split since it routed the step
		return coord.Again(object.Errorf(object.KindConflict, "the directory is being split"))
	}
	named, err := pl.namedFile(ctx, step)
	if _, displaces := step.DisplacedAt(); err == nil && displaces {
		step.Displaced, err = pl.displace(ctx, p, v)
	}
	if err != nil || step.Unlink != nil {
		pl.files[at] = nil
		return err
	}

	latest, err := pl.latestTime(ctx, p, v)
	if err != nil {
		return err
	}
	birth := &namespace.Reborn{After: latest, Btime: max(time.Now().UnixNano(), latest+1), Null: !v.Enabled()}
	if step.Move != nil {
		file := &object.Inode{ID: named.ID, Nlink: 1, Btime: named.Btime, Null: named.Null}
		birth.Apply(file)
		pl.files[object.Spot{Dir: step.Move.Dir, Name: step.Move.Name}] = nil
		pl.files[at], step.Reborn = file, birth
		return nil
	}
	put := step.Put
	if put.Node.Btime, put.Node.Null = birth.Btime, birth.Null; put.Delegated != nil {
		pl.files[at] = &object.Inode{ID: put.Delegated.ID, Nlink: 1, Btime: birth.Btime, Null: birth.Null}
	}
	return nil
}

func (pl *planner) view(ctx context.Context, id object.PartitionID) (v *namespace.View, err error) {
	if v = pl.views[id]; v == nil {
		if v, err = pl.vs.Coord.View(ctx, id); err == nil {
			pl.views[id] = v
		}
	}
	return v, err
}

// fileAt returns the file at a name after the steps so far, or nil. That of a dangling name has no
// links. stored is false if a step has put it there.
func (pl *planner) fileAt(ctx context.Context, at object.Spot) (file *object.Inode, stored bool, _ error) {
	if file, changed := pl.files[at]; changed || pl.born[at.Dir] {
		return file, false, nil
	}
	v, err := pl.view(ctx, at.Dir.Partition())
	if err != nil {
		return nil, false, err
	}
	e, err := v.LookupOne(at.Dir, at.Name, false)
	if pl.vs.Coord.Redirected(err) {
		return nil, false, coord.Again(err)
	}
	if err != nil || e == nil {
		return nil, false, err
	}
	if e.Inode.Partition() != pl.partition && !pl.apart {
		return nil, false, object.Errorf(object.KindConflict, "another client has replaced %q: %w", at.Name, errElsewhere)
	}
	if v, err = pl.view(ctx, e.Inode.Partition()); err != nil {
		return nil, false, err
	}
	if file, err = v.Inode(e.Inode); object.IsKind(err, object.KindStale) {
		return &object.Inode{ID: e.Inode}, true, nil
	}
	return file, true, err
}

// namedFile returns the file that a step unlinks or renames. The entry evaluates the conditions
// again; failing early leaves no mirrors and links behind.
func (pl *planner) namedFile(ctx context.Context, step *namespace.Step) (*object.Inode, error) {
	var at object.Spot
	switch {
	case step.Named != nil:
		at = object.Spot{Dir: step.Named.Dir, Name: step.Named.Name}
	case step.Move != nil:
		at = object.Spot{Dir: step.Move.Dir, Name: step.Move.Name}
	default:
		return nil, nil
	}
	file, stored, err := pl.fileAt(ctx, at)
	switch {
	case err != nil:
		return nil, err
	case file == nil:
		return nil, object.Errorf(object.KindNotFound, "another client has removed %q", at.Name)
	case step.Named != nil && file.ID != step.Named.Inode:
		return nil, object.Errorf(object.KindConflict, "another client has replaced %q", at.Name)
	case stored && step.Seen != nil:
		return file, step.Seen.Check(file)
	}
	return file, nil
}

// mirrorOf finds the mirror of a directory, which has these ancestors.
func (pl *planner) mirrorOf(ctx context.Context, dir object.InodeID, ancestors *namespace.Cascade) (m mirror, err error) {
	m, known := pl.mirrors[dir]
	if known {
		return m, nil
	}
	m, name := mirror{dir: dir}, paths.VersionsDir
	if ancestors != nil {
		if m, err = pl.mirrorOf(ctx, ancestors.Parent, ancestors.Up); err != nil {
			return m, err
		}
		name = ancestors.Name
	}
	var e *namespace.Entry
	if len(m.missing) == 0 {
		if e, err = pl.lookup(ctx, m.dir, name, true); err != nil {
			return m, err
		}
	}
	if e != nil {
		m.dir = e.Inode
	} else {
		m.missing = append(slices.Clip(m.missing), name)
	}
	pl.mirrors[dir] = m
	return m, nil
}

// lookup finds a name in a mirror. One that went with its last version is empty.
func (pl *planner) lookup(ctx context.Context, dir object.InodeID, name string, isDir bool) (*namespace.Entry, error) {
	for {
		dir = pl.vs.Coord.FragmentOf(dir, name)
		v, err := pl.view(ctx, dir.Partition())
		if err != nil {
			return nil, err
		}
		if e, err := v.LookupOne(dir, name, isDir); !pl.vs.Coord.Redirected(err) {
			return e, types.IgnoreStale(err)
		}
		// The fragment must be read no earlier than the redirection.
		pl.closeViews()
	}
}

func (pl *planner) closeViews() {
	for _, v := range pl.views {
		v.Close()
	}
	clear(pl.views)
}

// splitMirrorPage is how many versions are read at a time from a mirror that is split.
const splitMirrorPage = 16

// first returns the newest noncurrent version of a key that match accepts, or nil.
func (pl *planner) first(ctx context.Context, p *paths.Location, match func(*Noncurrent) bool) (found *Noncurrent, _ error) {
	m, err := pl.mirrorOf(ctx, p.Parent, p.Ancestors)
	if err != nil || len(m.missing) > 0 {
		return nil, err
	}
	v, err := pl.view(ctx, m.dir.Partition())
	if err != nil {
		return nil, err
	}
	if n, err := v.Inode(m.dir); err == nil && n.Split != nil {
		err := pl.vs.eachNoncurrent(ctx, p.Bucket, p.Key, "", splitMirrorPage, func(k Noncurrent) bool {
			if match(&k) {
				found = &k
			}
			return found == nil
		})
		return found, err
	}
	prefix := p.Name + "\x00"
	err = v.ReadDir(m.dir, prefix, false, false, func(stored string, e object.DirEntry, _ *namespace.TxRef) bool {
		name, ofKey := strings.CutPrefix(stored, prefix)
		if born, kind, ok := ParseName(name); ofKey && ok {
			if k := (&Noncurrent{name, e.Inode, born, kind}); match(k) {
				found = k
			}
		}
		return ofKey && found == nil
	})
	return found, err
}

// latestTime returns the birth time of the newest noncurrent version at p, and at least v.Since.
func (pl *planner) latestTime(ctx context.Context, p *paths.Location, v *control.Versioning) (int64, error) {
	latest := max(v.Since, pl.latest[object.Spot{Dir: p.Dir, Name: p.Name}])
	k, err := pl.first(ctx, p, func(*Noncurrent) bool { return true })
	if k != nil {
		latest = max(latest, k.Btime)
	}
	return latest, err
}

// displace plans to keep the file at p, as SaveCurrent would.
func (pl *planner) displace(ctx context.Context, p *paths.Location, v *control.Versioning) (*namespace.Displaced, error) {
	at := object.Spot{Dir: p.Dir, Name: p.Name}
	file, stored, err := pl.fileAt(ctx, at)
	if err != nil || file == nil {
		return &namespace.Displaced{}, err
	}
	d := &namespace.Displaced{Inode: file.ID, Btime: file.Btime}
	if pl.latest[at] = file.Btime; file.Nlink == 0 || !cluster.SavesVersion(v, file) {
		return d, nil
	}
	m, err := pl.mirrorOf(ctx, p.Parent, p.Ancestors)
	if err != nil {
		return nil, err
	}
	name, linked, err := pl.versionName(ctx, p, m, v, file)
	if born, _, ok := ParseName(strings.TrimPrefix(name, p.Name+"\x00")); ok { // later, if another version has its time
		pl.latest[at] = born
	}
	if len(m.missing) > 0 {
		m.dir = pl.vs.Coord.FragmentOf(m.dir, m.missing[0])
	} else {
		m.dir = pl.vs.Coord.FragmentOf(m.dir, name)
	}
	switch local := m.dir.Partition() == pl.partition; {
	case err != nil:
		return nil, err
	case pl.apart && len(m.missing) > 0:
		if !slices.ContainsFunc(pl.unmade, func(u unmadeMirror) bool { return u.of.Parent == p.Parent && u.except == 0 }) {
			pl.unmade = append(pl.unmade, unmadeMirror{p, 0})
		}
	case local && !pl.apart || len(m.missing) > 0:
		pl.planMirrors(p, m)
		d.Name, d.Dir, d.Below = name, m.dir, m.missing
	case !stored, !linked && pl.unchecked: // the link would outlast a refusal of that step
		return nil, errSplit
	case !linked:
		pl.links[m.dir.Partition()] = append(pl.links[m.dir.Partition()],
			namespace.PutDentry{Dir: m.dir, Name: name, Inode: file.ID, Type: file.Type, From: file.Home(),
				Counted: p.Bucket, In: p.Bucket})
	}
	return d, nil
}

// versionName chooses a file's name in its mirror, as linkVersion does. linked means that an
// unfinished change has put it there already.
func (pl *planner) versionName(
	ctx context.Context, p *paths.Location, m mirror, v *control.Versioning, file *object.Inode,
) (name string, linked bool, err error) {
	suffix := NameOf(v, file)
	if cluster.IsNullVersion(v, file) {
		other, err := pl.first(ctx, p, (*Noncurrent).isNull)
		if err != nil {
			return "", false, err
		}
		if other != nil && other.Inode != file.ID { // a file was renamed to this key: keep both
			suffix = FormatName(file.Btime, KindNumbered)
		}
	}
	for born := file.Btime; ; suffix, born = FormatName(born, KindNumbered), born+1 {
		name = p.Name + "\x00" + suffix
		var e *namespace.Entry
		if len(m.missing) == 0 {
			if e, err = pl.lookup(ctx, m.dir, name, false); err != nil {
				return "", false, err
			}
		}
		if e != nil && e.Tx != nil { // it is being restored
			return "", false, errors.Join(pl.vs.Coord.AwaitTx(ctx, *e.Tx, pl.vs.Coord.FragmentOf(m.dir, name).Partition(), 0, nil), coord.ErrAgain)
		}
		if at := (object.Spot{Dir: p.Dir, Name: name}); !pl.taken[at] && (e == nil || e.Inode == file.ID) {
			pl.taken[at] = true
			return name, e != nil, nil
		}
	}
}

// planMirrors leaves as many of the missing mirrors to the batch's entry as that can create.
func (pl *planner) planMirrors(p *paths.Location, m mirror) {
	last := len(m.missing)
	if last == 0 || pl.newDirs[newDir{m.dir, strings.Join(m.missing, "/")}] {
		return
	}
	inEntry := 0
	if !pl.batch.Reserve && len(pl.newDirs)+last <= namespace.MaxVersionDirs {
		for inEntry < last && partitionAbove(p, inEntry) == pl.partition {
			inEntry++
		}
		if inEntry < last || m.dir.Partition() != pl.partition {
			inEntry-- // the first one in this partition has its name in another
		}
	}
	for levels := range last {
		pl.newDirs[newDir{m.dir, strings.Join(m.missing[:levels+1], "/")}] = true
	}
	if inEntry < last {
		pl.unmade = append(pl.unmade, unmadeMirror{p, inEntry})
	}
}
