package backup

import (
	"context"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"
)

// Check reads and verifies the whole directory. The report lists each damaged or missing piece,
// snapshot or configuration by the path of its file.
func (d *Dir) Check(ctx context.Context, o Options) (report Report, err error) {
	unlock, err := d.lockForReading(ctx)
	if err != nil {
		return Report{}, err
	}
	defer unlock()
	found := make(chan Problem)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, o.Jobs) + 1)
	g.Go(func() error {
		d.checkConfigurations(found)
		return d.checkSnapshots(ctx, found)
	})
	all := make(chan error, 1)
	go func() {
		// The trailing slash follows a symlink to another disk.
		err := filepath.WalkDir(filepath.Join(d.path, dataDir)+"/", func(path string, e fs.DirEntry, err error) error {
			if err != nil || ctx.Err() != nil || !e.Type().IsRegular() || strings.HasPrefix(e.Name(), newPiece) {
				return err
			}
			g.Go(func() error {
				if err := d.check(path, -1); err != nil {
					found <- Problem{path, err.Error()}
				}
				if info, err := e.Info(); err == nil && o.Moved != nil {
					o.Moved(info.Size())
				}
				return nil
			})
			return nil
		})
		if werr := g.Wait(); err == nil {
			err = werr
		}
		all <- err
		close(found)
	}()
	for p := range found {
		report.add(p.Path, p.Why)
	}
	return report, <-all
}

func (d *Dir) checkSnapshots(ctx context.Context, found chan<- Problem) error {
	list, err := d.Snapshots("")
	if err != nil {
		return err
	}
	for i, s := range list {
		newest := i+1 == len(list) || list[i+1].Bucket != s.Bucket
		if err := d.checkSnapshot(ctx, s, newest, found); err != nil {
			found <- Problem{s.path, err.Error()}
		}
	}
	dirs, _ := d.bucketDirs() // they were listed just now
	for _, dir := range dirs {
		if d.key != nil && d.bucketDir(d.bucketIn(dir)) != dir {
			found <- Problem{filepath.Join(dir, bucketFile), "the bucket's name is damaged or missing: its next backup repairs that"}
		}
	}
	unfinished, err := d.Unfinished()
	for _, bucket := range unfinished {
		found <- Problem{bucket, "this bucket has no completed backup"}
	}
	if len(list)+len(unfinished) == 0 {
		found <- Problem{d.listsDir(), "there is no snapshot"}
	}
	return err
}

// checkSnapshot reads a snapshot, and asks for each piece whether it is there. In the newest
// snapshot of a bucket, a name or a history that could not be saved is a problem too.
func (d *Dir) checkSnapshot(ctx context.Context, s Snapshot, newest bool, found chan<- Problem) error {
	r, err := d.openSnapshot(s.path)
	if err != nil {
		return err
	}
	defer r.Close()
	if newest {
		for _, gap := range r.Header.gaps(Options{}) {
			found <- Problem{s.Name + ": bucket " + s.Bucket, gap + historyUnread}
		}
		if r.Header.Inconsistent {
			found <- Problem{s.Name + ": bucket " + s.Bucket, inconsistency}
		}
	}
	for {
		e, err := r.next()
		if err == io.EOF {
			return nil
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		if newest && e.Missing != "" {
			found <- Problem{s.Name + ": " + e.label(), "it was not saved: " + e.Missing}
		}
		for _, p := range e.Pieces {
			if err := d.stat(p); err != nil {
				found <- Problem{s.Name + ": " + e.label(), err.Error()}
			}
		}
	}
}
