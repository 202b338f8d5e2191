package search

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// job is an operator's work of many steps on an arena in which no client is at work. It checks its own
// outcome, and the model continues from there.
type job struct {
	*site
	arena  *arena
	rng    *rand.Rand
	before *model.Tree
	// doubtful says that a request has failed, and may still take effect.
	doubtful bool
}

const (
	purges              feature = "purge"
	movesBetweenBuckets feature = "move-between-buckets"
)

// jobs report whether they have done anything.
var jobs = []action[func(*job) bool]{
	{"restore", (*job).restore},
	{"change-attributes", (*job).changeAttributes},
	{"lifecycle", (*job).expire},
	{"delete-version", (*job).deleteVersion},
	{"bulk-delete-versions", (*job).deleteOldestVersions},
	{"restore-version", (*job).restoreVersion},
	{movesBetweenBuckets, (*job).visitOtherBucket},
	{"handover", (*job).handOver},
	{"sleeper", (*job).sleepWithALock},
	{purges, nil}, // see runJob
}

// runJob reports whether it has found a job to do.
func (l *lane) runJob() bool {
	deck := weighted(l.swarm, jobs)
	if len(deck) == 0 {
		return false
	}
	work := pick(l.rng, deck...)
	if work.do == nil {
		return l.purgeArena()
	}
	a := l.arenas.take(l.rng, (*arena).isUsable)
	if a == nil {
		return false
	}
	defer l.arenas.release(a, false)
	j := &job{site: l.site, arena: a, rng: l.rng, before: l.site.audit(a, false)}
	start := l.clock.Tick()
	l.note("JOB", "job", work.feature, "arena", a.prefix)
	if j.before == nil || !work.do(j) {
		return false
	}
	l.use(work.feature)
	if j.doubtful {
		a.abandon(string(work.feature), start)
	} else if after := j.read(); after != nil {
		a.reset(string(work.feature), after, start)
	} else {
		a.abandon(string(work.feature), start)
	}
	return true
}

// purgeArena deletes an arena, and reports whether it has found one. A tainted one still has to show its
// last state, unless the quota needs its room.
func (l *lane) purgeArena() bool {
	a := l.arenas.take(l.rng, func(a *arena) bool { return a.abandoned.Load() || !a.tainted.Load() || l.has(tightQuota) })
	if a == nil {
		return false
	}
	if a.isUsable() {
		l.site.audit(a, false)
	}
	l.use(purges)
	l.note("JOB", "job", purges, "arena", a.prefix)
	a.abandon(string(purges), l.clock.Tick())
	l.arenas.release(a, l.site.vet("purging "+a.prefix, l.site.purge(bucket, a.prefix)))
	return true
}

// request makes a change once, and reports whether it has succeeded.
func (j *job) request(what string, err error) bool {
	j.doubtful = j.doubtful || err != nil && !object.IsKind(err, object.KindQuota)
	return j.vet(what+" in "+j.arena.prefix, err)
}

// read returns the arena as it is now, or nil if the world has ended.
func (j *job) read() (tree *model.Tree) {
	if !j.persist("reading "+j.arena.prefix, func() (err error) {
		tree, err = j.readArena(j.arena, false)
		return err
	}) {
		return nil
	}
	return tree
}

// want checks the arena. If all versions must stay, it checks that too.
func (j *job) want(rule string, want *model.Tree, keeps bool) {
	after := j.read()
	if after == nil || !j.wantSame(rule, j.arena.prefix, want, after) || !keeps || after.Versions == nil {
		return
	}
	for key, versions := range j.before.Versions {
		for _, data := range versions {
			if data != "" && !after.Has(data) {
				j.failf(rule, "%s has lost the version %s\nbefore\n%vafter\n%v", j.arena.prefix+key, model.Describe(data), j.before, after)
			}
		}
	}
}

func (j *job) restore() bool {
	snap, giveBack := j.snapshots.borrow(j.rng, func(snap *snapshot) bool { return snap.trees[j.arena] != nil })
	defer giveBack()
	if snap == nil {
		return false
	}
	if oneIn(j.rng, 2) {
		j.changeAttributes()
		j.before = j.read()
	}
	if j.before == nil || j.doubtful {
		return true
	}
	var undo *api.Snapshot
	var err error
	o, keeps := api.RestoreOptions{Path: j.arena.prefix, NoUndo: oneIn(j.rng, 2)}, j.versioned.Load()
	for attempt := 0; attempt == 0 || attempt < 3 && j.isTransient(err); attempt++ { // as the manual says, if it is interrupted
		_, err = j.admin.RunRestore(j.ctx, bucket, snap.Name, o, func(line api.RestoreLine) error {
			if line.Undo != nil && attempt == 0 {
				undo = line.Undo
			}
			return nil
		})
		j.request("restoring "+snap.Name, ignoring(err, object.KindBusy))
	}
	switch {
	case err == nil:
		j.want("a restore has not brought its snapshot back", snap.trees[j.arena], keeps)
	case !j.doubtful:
		j.want("a restore that was refused has changed something", j.before, keeps)
	}
	if undo != nil {
		if tree, err := j.readSnapshot(*undo, j.arena.prefix); j.vet("reading "+undo.Name, err) {
			j.wantSame("an undo snapshot lacks what its restore has replaced", undo.Name, j.before, tree)
		}
		j.deleteSnapshot(undo.Name)
	}
	return true
}

// expire has a lifecycle rule delete the files of one directory.
func (j *job) expire() bool {
	if !j.expiring.CompareAndSwap(false, true) {
		return false
	}
	defer j.expiring.Store(false)
	setRules := func(rules ...api.LifecycleRule) bool {
		return j.persist("setting lifecycle rules", func() error {
			_, err := j.admin.SetLifecycle(j.ctx, bucket, rules)
			return err
		})
	}
	j.doubtful = true // a pass that has begun may outlast its rule
	want, keeps := *j.before, j.versioned.Load()
	want.Files = maps.Clone(want.Files)
	maps.DeleteFunc(want.Files, func(key string, f model.File) bool {
		return strings.HasPrefix(key, mainDirs[0]) && f.Type != model.Directory
	})
	for key, f := range want.Files {
		if strings.HasPrefix(key, mainDirs[0]) { // a directory, which the deletions touch
			f.Mtime = 0
			want.Files[key] = f
		}
	}
	start := time.Now()
	if !setRules(api.LifecycleRule{ID: j.unique("rule"), Prefix: j.arena.prefix + mainDirs[0], Date: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)}) {
		return true
	}
	defer setRules()
	for time.Since(start) < time.Minute && j.sleep(2*time.Second) {
		if now, err := j.readArena(j.arena, false); err == nil && want.Differs(now) == "" {
			break
		}
	}
	if !j.timeline.isUnsettled(start) && !j.timeline.hasHad(start, wrongDates) { // a node in doubt deletes nothing
		j.want("a lifecycle rule has not deleted exactly its objects", &want, keeps)
	}
	return true
}

// anyVersion returns the versions of a key that has several, the latest first.
func (j *job) anyVersion() (versions []api.Version) {
	if !j.mayKeep.Load() {
		return nil
	}
	all, err := j.listVersions(bucket, j.arena.prefix)
	old := slices.DeleteFunc(slices.Clone(all), func(v api.Version) bool { return v.Latest || model.IsSecret(string(v.Object.Key)) })
	if !j.vet("listing versions", err) || len(old) == 0 {
		return nil
	}
	key := pick(j.rng, old...).Object.Key
	return slices.DeleteFunc(all, func(v api.Version) bool { return v.Object.Key != key })
}

func (j *job) deleteVersion() bool {
	const rule = "deleting a version has changed others"
	versions := j.anyVersion()
	if versions == nil {
		return false
	}
	j.arena.unreported.Store(true)
	i := j.rng.IntN(len(versions))
	key, want := string(versions[i].Object.Key), slices.Delete(slices.Clone(versions), i, i+1)
	var next fetched
	if !want[0].Marker {
		var err error
		if next, err = j.readVersion(bucket, key, want[0].ID); !j.vet("reading a version of "+key, err) {
			return false
		}
	}
	err := j.admin.DeleteVersion(j.ctx, bucket, key, versions[i].ID)
	if !j.request("deleting a version", err) {
		return true
	}
	left, err := j.listVersions(bucket, key)
	left = slices.DeleteFunc(left, func(v api.Version) bool { return string(v.Object.Key) != key })
	// A marker that listings only imply goes with the last version.
	dir, _ := path.Split(strings.TrimPrefix(key, j.arena.prefix))
	implied := j.has(mirrors) || !slices.Contains(model.FixedDirs[:], dir)
	if j.vet("listing versions", err) && versionIDs(left) != versionIDs(want) && (!implied || len(left) > 0 || len(want) > 1 || !want[0].Marker) {
		j.failf(rule, "%s had %s, and without %s it has %s", key, versionIDs(versions), versions[i].ID, versionIDs(left))
	}
	if now, err := j.readVersion(bucket, key, ""); !j.isTransient(err) && (now.data != next.data || (err != nil) != want[0].Marker) {
		j.failf(rule, "%s has %s (%v), want %s", key, model.Describe(now.data), err, model.Describe(next.data))
	}
	if !want[0].Marker {
		j.makeParentsExplicit(key)
	}
	return true
}

// makeParentsExplicit follows a version that has come back into directories which were removed. They
// are implicit, and the model expects that only of those named model.Implicit.
func (j *job) makeParentsExplicit(key string) {
	for dir := path.Dir(strings.TrimPrefix(key, j.arena.prefix)); dir != "."; dir = path.Dir(dir) {
		if _, existed := j.before.Files[dir+"/"]; !existed && path.Base(dir) != model.Implicit {
			_, err := j.admin.Put(j.ctx, bucket, j.arena.prefix+dir+"/", strings.NewReader(""), api.PutOptions{})
			j.doubtful = !j.vet("making "+dir+" explicit", err) || j.doubtful
		}
	}
}

func versionIDs(versions []api.Version) string {
	var ids []string
	for _, v := range versions {
		ids = append(ids, fmt.Sprintf("%s (%d bytes, marker: %t)", v.ID, v.Object.Size, v.Marker))
	}
	return fmt.Sprint(ids)
}

func (j *job) restoreVersion() bool {
	versions := slices.DeleteFunc(j.anyVersion(), func(v api.Version) bool { return v.Latest || v.Marker })
	if len(versions) == 0 {
		return false
	}
	v, keeps := pick(j.rng, versions...), j.versioned.Load()
	key := string(v.Object.Key)
	old, err := j.readVersion(bucket, key, v.ID)
	if !j.vet("reading a version of "+key, err) {
		return false
	}
	if _, err = j.admin.Restore(j.ctx, bucket, key, v.ID); j.request("restoring a version", err) {
		want := &model.Tree{Files: maps.Clone(j.before.Files), ContentOnly: true}
		want.Files[strings.TrimPrefix(key, j.arena.prefix)] = model.File{Data: old.data}
		j.want("restoring a version has not brought it back", want, keeps)
		j.makeParentsExplicit(key)
	}
	return true
}

// visitOtherBucket moves the arena to another bucket, and back. Meanwhile a user of one bucket may lose
// files that others move, as "Restricted users" in docs/reference/semantics.md says, so the world must have none.
func (j *job) visitOtherBucket() bool {
	const rule = "a directory has changed by moving between buckets"
	if j.has(tenants) {
		return false
	}
	j.arena.unreported.Store(true) // the events of the moves stand for those of its files
	other, prefix := j.unique("other"), j.arena.prefix
	if _, err := j.admin.CreateBucket(j.ctx, other, ""); !j.vet("making a bucket", err) {
		return false
	}
	if !j.request("moving to another bucket", j.admin.RenameObject(j.ctx, bucket, prefix, api.Target{Bucket: api.Name(other), Key: api.Name(prefix)})) {
		return true
	}
	j.sleep(upTo(j.rng, 2*time.Second))
	if tree, err := j.readBucket(other, prefix, &model.Tree{}, false); j.vet("reading "+other, err) {
		j.wantSame(rule, other+"/"+prefix, j.before, tree)
	}
	if j.request("moving back", j.admin.RenameObject(j.ctx, other, prefix, api.Target{Bucket: bucket, Key: api.Name(prefix)})) {
		j.want(rule, j.before, true)
	} else {
		j.doubtful = true // the arena is still away
	}
	return true
}
