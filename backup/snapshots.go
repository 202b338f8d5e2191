package backup

import (
	"cmp"
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// Snapshot identifies one backup of a bucket.
type Snapshot struct {
	Bucket string
	Name   string
	path   string
}

// Path returns the file that has the snapshot's header.
func (s Snapshot) Path() string { return s.path }

// Snapshots lists the backups of a bucket, from that with the oldest state to that with the newest,
// whatever their dates. If bucket is "", it lists those of all buckets.
func (d *Dir) Snapshots(bucket string) ([]Snapshot, error) {
	all, err := d.described(bucket)
	var out []Snapshot
	for _, s := range all {
		out = append(out, s.Snapshot)
	}
	return out, err
}

// Header returns the first line of a snapshot.
func (d *Dir) Header(s Snapshot) (Header, error) {
	r, err := d.openSnapshot(s.path)
	if err != nil {
		return Header{}, err
	}
	return r.Header, r.Close()
}

// Unfinished lists the buckets that have a directory in the backup, but no complete snapshot: the first
// run was interrupted, or the directory's disk is not mounted.
func (d *Dir) Unfinished() (buckets []string, err error) {
	dirs, err := d.bucketDirs()
	if err != nil {
		return nil, err
	}
	whole, err := d.list("", ending)
	finished := map[string]bool{}
	for _, s := range whole {
		finished[filepath.Dir(s.path)] = true
	}
	for _, dir := range dirs {
		if !finished[dir] {
			buckets = append(buckets, d.bucketIn(dir))
		}
	}
	slices.Sort(buckets)
	return buckets, err
}

func (d *Dir) bucketDir(bucket string) string {
	if d.key != nil {
		bucket = hex.EncodeToString(d.key.hide("bucket", []byte(bucket))[:16])
	}
	return filepath.Join(d.listsDir(), bucket)
}

// bucketIn is the inverse of bucketDir. If an encrypted name is damaged, the directory's own stands for
// it, so that its snapshots can still be restored.
func (d *Dir) bucketIn(dir string) string {
	if d.key != nil {
		if name, err := d.readFile(filepath.Join(dir, bucketFile)); err == nil && d.bucketDir(string(name)) == dir {
			return string(name)
		}
	}
	return filepath.Base(dir)
}

func (d *Dir) bucketDirs() (dirs []string, err error) {
	entries, err := os.ReadDir(d.listsDir())
	for _, e := range entries {
		if !e.Type().IsRegular() && e.Name() != "lost+found" {
			dirs = append(dirs, filepath.Join(d.listsDir(), e.Name()))
		}
	}
	return dirs, err
}

// list returns the files with an ending, by bucket and name.
func (d *Dir) list(bucket, ending string) (out []Snapshot, err error) {
	dirs, err := d.bucketDirs()
	if err != nil {
		return nil, err
	}
	own := d.bucketDir(bucket)
	for _, dir := range dirs {
		name := bucket
		if bucket == "" {
			name = d.bucketIn(dir)
		} else if dir != own && filepath.Base(dir) != bucket {
			continue
		}
		files, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			if stem, ok := strings.CutSuffix(f.Name(), ending); ok {
				out = append(out, Snapshot{Bucket: name, Name: stem, path: filepath.Join(dir, f.Name())})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b Snapshot) int { return cmp.Compare(a.Bucket, b.Bucket) })
	return out, nil
}

// described is a snapshot with its header. One that cannot be read has only the date in its name.
type described struct {
	Snapshot
	Header
	unreadable error
}

// described is Snapshots with their headers.
func (d *Dir) described(bucket string) (all []described, err error) {
	list, err := d.list(bucket, ending)
	first := 0
	for i, s := range list {
		one := described{Snapshot: s}
		if one.Header, one.unreadable = d.Header(s); one.unreadable != nil {
			one.Started, _ = time.Parse(nameFormat, s.Name)
		}
		if all = append(all, one); i+1 == len(list) || list[i+1].Bucket != s.Bucket {
			copy(all[first:], byState(all[first:]))
			first = len(all)
		}
	}
	return all, err
}

// origin distinguishes buckets of the same name.
type origin struct {
	cluster string
	root    api.ID
	created int64
}

func (h *Header) origin() origin {
	return origin{h.Cluster, h.Bucket.Root, h.Bucket.Created.UnixNano()}
}

// StateTime returns when the bucket had the state that the snapshot has.
func (h *Header) StateTime() time.Time {
	if h.Chosen && h.Source != nil {
		return h.Source.Created
	}
	return h.Started
}

// byState orders the snapshots under one bucket name.
//
// Clocks can be wrong, and a run can save an old snapshot of the cluster, so neither dates nor the order
// of the runs say which state is the newest. Within one origin, Header.State does. Between origins, the
// one that was saved last is the newest. Earlier releases record neither, so their snapshots are placed
// by their dates.
func byState(all []described) []described {
	var counted, dated []described
	for _, s := range all {
		if s.Sequence != 0 {
			counted = append(counted, s)
		} else {
			dated = append(dated, s)
		}
	}
	slices.SortStableFunc(counted, func(a, b described) int { return cmp.Compare(a.Sequence, b.Sequence) })
	byOrigin := map[origin][]described{}
	for _, s := range counted {
		byOrigin[s.origin()] = append(byOrigin[s.origin()], s)
	}
	for _, series := range byOrigin {
		slices.SortStableFunc(series, compareStates)
	}
	slices.SortStableFunc(dated, func(a, b described) int { return a.Started.Compare(b.Started) })

	out := make([]described, 0, len(all))
	for _, run := range counted { // each origin keeps the places of its runs
		series := byOrigin[run.origin()]
		next := series[0]
		byOrigin[run.origin()] = series[1:]
		for len(dated) > 0 && (dated[0].Started.Before(next.StateTime()) || slices.Contains(next.Follows, dated[0].Name)) {
			out, dated = append(out, dated[0]), dated[1:]
		}
		out = append(out, next)
	}
	return append(out, dated...)
}

// compareStates orders two snapshots of one origin. A run that read the bucket as it was then has a
// state no older than that of the cluster's snapshot with the same ID.
func compareStates(a, b described) int {
	switch {
	case a.State != b.State:
		return cmp.Compare(a.State, b.State)
	case a.Chosen == b.Chosen:
		return 0
	case a.Chosen:
		return -1
	}
	return 1
}

// place gives a new header its position among the earlier snapshots of its bucket's name, and those
// that the cluster has of the bucket.
func (h *Header) place(earlier []described, inCluster []api.Snapshot) {
	if h.Sequence = 1; h.Source != nil {
		h.State = h.Source.ID
	}
	for _, s := range earlier {
		h.Sequence = max(h.Sequence, s.Sequence+1)
		switch {
		case h.Chosen:
		case s.Sequence == 0 && !s.Started.Before(h.Started):
			h.Follows = append(h.Follows, s.Name)
		case s.origin() == h.origin(): // also if a recovery has set the cluster's IDs back
			h.State = max(h.State, s.State)
		}
	}
	if h.Source == nil {
		for _, s := range inCluster {
			h.State = max(h.State, s.ID)
		}
	}
}
