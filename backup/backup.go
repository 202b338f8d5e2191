package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Options are the options of a backup, a restore or a check.
type Options struct {
	Jobs  int         // the number of files that are processed concurrently; 0 means 1
	Moved func(int64) // if not nil, is called with the number of bytes of each transfer
	// FromSnapshot names the bucket's snapshot that a backup reads. "" takes one.
	FromSnapshot string
	// KeepNoSnapshot has a backup delete the snapshot that it took. That frees what the bucket deletes
	// until the next run, which then has to list all files.
	KeepNoSnapshot bool
	// AllowInconsistent accepts a backup that could use no snapshot, and so may lack a file that was renamed
	// during the run. Without it, such a backup is saved too, but counts as incomplete.
	AllowInconsistent bool

	// Configures says that the caller of a restore applies the cluster's configuration afterwards.
	// The objects' S3 ACLs then take effect once it is applied, and the restore does not report the
	// lifecycle rules that it omits.
	Configures bool
	// Public has a restore bring back what the bucket's policy and the ACLs grant to everyone, and accept an
	// existing bucket that is public. Without it, a restore into such a bucket fails with ErrPublic.
	Public bool
	// Private has a restore omit those grants even with Public.
	Private bool
	// Path limits a restore to one file or directory, and the directories that lead to it.
	Path string
	// CurrentOnly has a restore omit noncurrent versions, delete markers, version IDs and locks.
	CurrentOnly bool
	// WithoutLocks has it omit only the locks: object lock, retention and legal holds.
	WithoutLocks bool
	// WithLocks confirms that a restore under another name may create versions in compliance mode,
	// which nobody can delete. Without it, such a restore fails with ErrLocks and changes nothing.
	WithLocks bool
	// WithoutEncryption accepts plaintext copies of encrypted files. A backup then saves them to a directory
	// that has no key, and a restore asks for no encryption at rest, neither of the bucket nor of a file.
	// Without it, a file that cannot stay encrypted is skipped, and counted in Report.Missing.
	WithoutEncryption bool
}

// Report is the result of a backup, a restore or a check.
type Report struct {
	Entries int64 // files, directories and other names, and their earlier versions
	Bytes   int64 // of content that was transferred
	Missing int64 // names whose file could not be read or restored
	// Partial is how many of Missing are no file, but the bucket's history or one of its settings.
	Partial int64
	// Problems gives the reasons for the first 100 of Missing. The path "" stands for the bucket.
	Problems []Problem
	// Warnings say in sentences where the copy works differently from its original.
	Warnings []string
	// NoSnapshot is why a backup could not use a snapshot, and so read the bucket file by file.
	NoSnapshot error
	// AlreadyRestored means that a restore found every name in its bucket, and changed nothing.
	AlreadyRestored bool
}

// Problem is a path that could not be backed up, restored or verified, and the reason.
type Problem struct {
	Path string
	Why  string
}

const maxProblems = 100

func (r *Report) add(path, why string) {
	if r.Missing++; len(r.Problems) < maxProblems {
		r.Problems = append(r.Problems, Problem{path, why})
	}
}

func (r *Report) addPartial(path, why string) {
	r.Partial++
	r.add(path, why)
}

func (r *Report) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// fallbacks are the ways of reading a bucket that earlier attempts of a backup have ruled out.
type fallbacks struct {
	noBase     bool
	noSnapshot error
	noHistory  error
}

// run is one attempt to back up one bucket.
type run struct {
	fallbacks
	dir     *Dir
	client  *api.Client
	bucket  string
	root    object.InodeID
	o       Options
	head    Header
	source  source
	history *historyReader // nil if the bucket is walked instead
	earlier []*earlier
	known   func() pieceSet // the content that they have
	base    *earlier        // the one of them that has all keys which the history leaves out, or nil

	// These belong to the goroutine that lists.
	links     map[object.InodeID]api.Name // the first names of files that have several
	editedKey api.Name                    // the last one that has an edited version

	queue chan *job // in the order of the snapshot
	work  chan *job
}

// Backup writes a new snapshot of a bucket to the directory. It does not read content again that an
// earlier snapshot or an interrupted run has stored, so after an error the next call resumes. Files
// that are damaged in the cluster do not cause an error: they are counted in Report.Missing. So are
// encrypted files if the directory has no key, and the lack of a snapshot: see Options.
//
// It leaves a snapshot in the cluster, from which the next call learns what has changed.
func (d *Dir) Backup(ctx context.Context, client *api.Client, bucket string, o Options) (Snapshot, Report, error) {
	var f fallbacks
	for {
		r := &run{fallbacks: f, dir: d, client: client, bucket: bucket, o: o, source: liveBucket{client},
			links: map[object.InodeID]api.Name{}, queue: make(chan *job, ahead), work: make(chan *job)}
		s, report, err := r.attempt(ctx)
		if refused, ok := errors.AsType[byKeyError](err); ok && f.noSnapshot == nil {
			f.noSnapshot = refused
		} else if unlisted, ok := errors.AsType[noHistoryError](err); ok && f.noHistory == nil {
			f.noHistory = unlisted
		} else if errors.Is(err, errNoBase) && !f.noBase {
			f.noBase = true
		} else {
			return s, report, err
		}
	}
}

// maxClockSkew is how far this machine's clock may be from the cluster's, and still date a backup.
const maxClockSkew = 5 * time.Minute

// dateBy returns this machine's date, unless a cluster's fresh status contradicts it. Retention counts
// back from the newest backup, so one with a wrong date could expire all the others.
func dateBy(cluster api.Cluster) time.Time {
	if cluster.Time.IsZero() || time.Since(cluster.Time).Abs() <= maxClockSkew {
		return time.Now().UTC()
	}
	return cluster.Time.UTC()
}

// describe fills the header with what is known before a snapshot is taken.
func (r *run) describe(ctx context.Context) error {
	cluster, err := r.client.Cluster(ctx)
	if err != nil {
		return err
	}
	if u := cluster.Upgrade; u == nil && !cluster.Old || u != nil && !formats.Baseline.In(u.Protocol) {
		return object.Errorf(object.KindVersion, "the cluster has not finished an upgrade to %s: back it up with its own release", formats.PreviousRelease)
	}
	if err := r.dir.raiseFormat(); err != nil {
		return err
	}
	r.head = Header{Format: format, Cluster: cluster.Cluster, Started: dateBy(cluster), DateDoubted: cluster.Time.IsZero() && len(cluster.ClockWarnings) > 0}
	if r.head.Bucket, err = r.readSettings(ctx); err != nil {
		return err
	}
	r.root = object.InodeID(r.head.Bucket.Root)
	if r.o.FromSnapshot != "" {
		from, err := r.client.OpenSnapshot(ctx, r.bucket, r.o.FromSnapshot)
		if err != nil {
			return err
		}
		r.source, r.head.Source, r.head.Chosen = frozenBucket{reader: from}, new(from.Snapshot()), true
	}
	return nil
}

func (r *run) readSettings(ctx context.Context) (api.Bucket, error) {
	b, err := r.client.Bucket(ctx, r.bucket)
	b.Usage, b.Rewriting, b.Webhook = nil, nil, nil // a webhook's URL may have a secret in it
	return b, err
}

// confirmSettings reads them again after the snapshot was taken, which may have versions or locks that
// the bucket did not allow before.
func (r *run) confirmSettings(ctx context.Context) error {
	b, err := r.readSettings(ctx)
	if err == nil && b.Root != r.head.Bucket.Root {
		err = object.Errorf(object.KindBucketNotFound, "the bucket was deleted and created again during the backup")
	}
	r.head.Bucket = b
	return err
}

func (r *run) attempt(ctx context.Context) (Snapshot, Report, error) {
	if err := r.describe(ctx); err != nil {
		return Snapshot{}, Report{}, err
	}
	whole, err := r.dir.described(r.bucket)
	if err != nil {
		return Snapshot{}, Report{}, err
	}
	left, err := r.dir.list(r.bucket, ending+unfinished)
	if err != nil {
		return Snapshot{}, Report{}, err
	}
	w, err := r.dir.newWriter(&r.head) // its header identifies the snapshot that is taken next
	if err != nil {
		return Snapshot{}, Report{}, err
	}

	inCluster, _ := r.client.Snapshots(ctx, r.bucket, false) // a cluster that lists none takes none
	base := baseAmong(whole, &r.head, inCluster)
	kept, leftovers := r.splitOwn(inCluster, whole)
	cleanup := r.deleteAll(ctx, leftovers)
	release := func() error { return nil }
	if r.noSnapshot == nil && !r.head.Chosen {
		release, r.noSnapshot = r.freeze(ctx)
	}
	r.head.Inconsistent = r.head.Source == nil && !r.o.AllowInconsistent
	r.head.place(whole, inCluster)

	defer r.closeEarlier()
	report, err := r.save(ctx, w, whole, left, base)
	report.NoSnapshot = r.noSnapshot
	if err != nil {
		_ = w.sync() // the next run can use what is done, but the first error is the one to tell
		return Snapshot{}, report, errors.Join(err, release())
	}
	if !r.head.Chosen {
		cleanup = errors.Join(cleanup, r.deleteAll(ctx, kept))
	}
	if !r.keepsSnapshot(ctx) {
		cleanup = errors.Join(cleanup, release())
	}
	if cleanup != nil { // the interrupted runs stay, because they identify their snapshots
		return Snapshot{}, report, cleanup
	}
	for _, old := range left {
		err = errors.Join(err, os.Remove(old.path))
	}
	return Snapshot{Bucket: r.bucket, Name: r.head.Started.Format(nameFormat), path: w.path}, report, err
}

// splitOwn divides this directory's snapshots in the cluster into that which the last run has kept, and
// those that runs have failed to delete.
func (r *run) splitOwn(inCluster []api.Snapshot, whole []described) (kept, leftovers []api.Snapshot) {
	leftovers = r.ownAmong(inCluster)
	if base := baseAmong(whole, &Header{Cluster: r.head.Cluster, Bucket: r.head.Bucket}, leftovers); base != nil {
		kept = []api.Snapshot{*base.Source}
		leftovers = slices.DeleteFunc(leftovers, func(s api.Snapshot) bool { return s.Name == base.Source.Name })
	}
	return kept, leftovers
}

// save writes the snapshot. whole and left are the finished and the interrupted runs before it.
func (r *run) save(ctx context.Context, w *writer, whole []described, left []Snapshot, base *described) (Report, error) {
	if err := r.confirmSettings(ctx); err != nil {
		return Report{}, err
	}
	switch {
	case base == nil:
	case r.noBase, r.head.Source == nil:
		base = nil
	case base.Header.Bucket.Versioning == "" && r.head.Bucket.Versioning != "": // even its unchanged files have IDs now
		base = nil
	}
	if err := r.openHistory(ctx, base); err != nil {
		return Report{}, err
	}
	if r.history != nil && r.history.o.Since != nil {
		if r.openEarlier(base.Snapshot); len(r.earlier) == 0 {
			return Report{}, errNoBase
		}
		r.base = r.earlier[0]
	}
	for _, s := range slices.Backward(whole) {
		if s.origin() == r.head.origin() {
			if r.base == nil || s.path != base.path {
				r.openEarlier(s.Snapshot)
			}
			break
		}
	}
	r.openEarlier(left...)
	r.known = sync.OnceValue(func() pieceSet { return r.earlierPieces(ctx) })
	r.head.History = r.history != nil
	if err := w.begin(&r.head); err != nil {
		return Report{}, err
	}
	report, err := r.run(ctx, w)
	if err != nil {
		return report, err
	}
	return report, w.finish()
}

// openHistory reads the first page of the changes since the base, or else of everything. It leaves
// r.history nil, and sets r.noHistory, if the bucket's policy allows neither.
func (r *run) openHistory(ctx context.Context, base *described) error {
	if r.noHistory != nil {
		return nil
	}
	h := &historyReader{client: r.client, bucket: r.bucket, o: api.HistoryOptions{Snapshot: r.head.Source}}
	if base != nil {
		h.o.Since = base.Source
	}
	_, err := h.peek(ctx)
	switch {
	case err == nil:
		r.history = h
	case base != nil && ctx.Err() == nil: // as when it has given way to the new snapshot
		return r.openHistory(ctx, nil)
	case object.IsKind(err, object.KindPermission) && r.head.Source != nil && !r.head.Chosen:
		if _, live := r.client.History(ctx, r.bucket, api.HistoryOptions{Limit: 1}); live == nil { // the policy hides only the snapshots
			return byKeyError{err.Error()}
		}
		r.noHistory = err
	case object.IsKind(err, object.KindPermission):
		r.noHistory = err
	default:
		return r.explainHistory(ctx, err)
	}
	return nil
}

// reportGaps adds to a report what the snapshot lacks besides its missing names.
func (r *run) reportGaps(report *Report) {
	for _, gap := range r.head.gaps(Options{}) {
		report.addPartial("", fmt.Sprint(gap, historyUnread, ": ", r.noHistory))
	}
	if r.head.Inconsistent {
		report.addPartial("", fmt.Sprintf("%s, because no snapshot could be used (--allow-inconsistent accepts that): %v", inconsistency, r.noSnapshot))
	}
}
