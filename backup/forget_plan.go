package backup

import (
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/keep"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// pieceSet holds a seeded 64-bit hash of each SHA-256, so that millions fit in memory. It never
// misses a member; a collision in the set of used pieces leaves an unused one to the next run.
type pieceSet struct {
	seed    maphash.Seed
	members map[uint64]struct{}
}

func newPieceSet() pieceSet { return pieceSet{maphash.MakeSeed(), map[uint64]struct{}{}} }

func (s pieceSet) add(sum []byte) { s.members[maphash.Bytes(s.seed, sum)] = struct{}{} }

func (s pieceSet) has(sum []byte) bool {
	_, ok := s.members[maphash.Bytes(s.seed, sum)]
	return ok
}

// expiry is the plan of one call of Forget. Making it changes nothing.
type expiry struct {
	dir            *Dir
	bucketDirs     []string
	decisions      []Decision
	configurations []configuration // that have expired
	used           pieceSet        // by what stays, under their stored names
	times          []time.Time     // at which the snapshots that stay began
}

func (d *Dir) planExpiry(ctx context.Context, policy keep.Policy, buckets []string, now time.Time) (*expiry, error) {
	p := &expiry{dir: d, used: newPieceSet()}
	if _, err := os.Stat(filepath.Join(d.path, dataDir)); err != nil {
		return nil, err
	}
	if err := p.findBuckets(); err != nil {
		return nil, err
	}
	for _, name := range buckets {
		if !slices.ContainsFunc(p.bucketDirs, func(dir string) bool { return d.bucketIn(dir) == name }) {
			return nil, fmt.Errorf("%s has no backup of the bucket %q", d.path, name)
		}
	}
	var err error
	for _, dir := range p.bucketDirs {
		var decisions []Decision
		if name := d.bucketIn(dir); len(buckets) == 0 || slices.Contains(buckets, name) {
			if decisions, err = d.decide(ctx, name, policy, now); err != nil {
				return nil, err
			}
		}
		if err := p.markBucket(ctx, dir, decisions); err != nil {
			return nil, err
		}
		p.decisions = append(p.decisions, decisions...)
	}
	p.configurations, err = d.expiredConfigurations(p.times, now)
	return p, err
}

func (p *expiry) findBuckets() (err error) {
	if p.bucketDirs, err = p.dir.bucketDirs(); err == nil && len(p.bucketDirs) == 0 {
		return fmt.Errorf("%s has no snapshot: if it is on another disk, mount that", p.dir.listsDir())
	}
	return err
}

// markBucket records what is needed by the files of a bucket that have not expired. Those include
// interrupted runs, and snapshots that a user has renamed, as to TIME.jsonl.bak.
func (p *expiry) markBucket(ctx context.Context, dir string, decisions []Decision) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f os.DirEntry) bool { return !strings.Contains(f.Name(), ending) })
	if len(files) == 0 { // neither a backup nor Forget leaves it so
		return fmt.Errorf("%s has no snapshot: mount its disk, or remove the directory to give up its data", dir)
	}
	expired := map[string]bool{}
	for _, s := range decisions {
		expired[s.Snapshot.path] = len(s.Reasons) == 0
	}
	for _, f := range files {
		path := filepath.Join(dir, f.Name())
		if expired[path] {
			continue
		}
		head, err := p.dir.scanPieces(ctx, path, func(piece Piece) { p.used.add(p.dir.storedName(piece.SHA256)) })
		if strings.HasSuffix(path, unfinished) && object.IsKind(err, object.KindCorrupt) {
			continue // the run that resumes it reads no further either
		}
		if err != nil {
			return err
		}
		p.times = append(p.times, head.Started)
	}
	return nil
}

// scan visits the entries of a snapshot, and verifies its checksum at the end. It passes the segments to
// onSegment, unless that is nil.
func (d *Dir) scan(ctx context.Context, path string, visit func(*Entry), onSegment func(Piece)) (Header, error) {
	r, err := d.openSnapshot(path)
	if err != nil {
		return Header{}, err
	}
	defer r.Close()
	if onSegment != nil {
		r.enter = func(s *segment) bool {
			onSegment(s.piece())
			return true
		}
	}
	for ctx.Err() == nil {
		e, err := r.next()
		switch {
		case err == io.EOF:
			return r.Header, nil
		case err != nil:
			return Header{}, err
		}
		visit(e)
	}
	return Header{}, ctx.Err()
}

// scanPieces visits all pieces that a snapshot needs: its segments and its files' content.
func (d *Dir) scanPieces(ctx context.Context, path string, visit func(Piece)) (Header, error) {
	return d.scan(ctx, path, func(e *Entry) {
		for _, p := range e.Pieces {
			visit(p)
		}
	}, visit)
}
