package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
	"github.com/skshohagmiah/bucketdb/internal/keep"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Policy says which snapshots of a bucket stay: those that any of its rules keeps.
type Policy struct {
	// Last keeps that many of the newest snapshots. The others keep the last snapshot in each of that
	// many periods: the latest ones, in UTC, that have a snapshot.
	Last, Hourly, Daily, Weekly, Monthly, Yearly int
	// Within keeps the snapshots that are at most this much older than the newest.
	Within time.Duration
}

// Validate fails with KindInvalid if the policy has no rule, or a negative one.
func (p Policy) Validate() error {
	if p == (Policy{}) {
		return object.Errorf(object.KindInvalid, "no rule says which snapshots to keep")
	}
	if min(p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly, p.Yearly) < 0 || p.Within < 0 {
		return object.Errorf(object.KindInvalid, "a rule for keeping snapshots cannot be negative")
	}
	return nil
}

// ForgetOptions are the options of Forget.
type ForgetOptions struct {
	Keep    Policy
	Buckets []string // whose snapshots may expire; none means all
	Key     *Key     // of an encrypted directory
	DryRun  bool     // report the same, and change nothing
}

// Decision is what Forget does with one snapshot.
type Decision struct {
	Snapshot Snapshot
	Reasons  []string // why it stays; none if it has expired
	Warnings []string // what is unusual about it
}

// ForgetReport is the result of Forget.
type ForgetReport struct {
	Decisions      []Decision // by bucket, oldest first
	Configurations []string   // the names of those that have expired
	Bytes          int64      // of the data that was freed
}

// Forget removes the expired snapshots from a backup directory, and then the data and configurations
// that no remaining snapshot needs. It only deletes, so it works on a full disk. If it is interrupted,
// the remaining snapshots are intact, and the next call finishes the work.
//
// It changes nothing if a snapshot of any bucket is unreadable, or if a backup, a restore or a check
// is running, or a Dir from Create is still open (KindBusy).
func Forget(ctx context.Context, path string, o ForgetOptions) (report ForgetReport, err error) {
	if err := o.Keep.Validate(); err != nil {
		return report, err
	}
	d, err := OpenWith(path, DirOptions{Key: o.Key})
	if err != nil {
		return report, err
	}
	defer d.Close()
	writers, err := lockForWriting(path)
	if err != nil {
		return report, err
	}
	defer writers.Close()
	p, err := d.planExpiry(ctx, keep.Policy(o.Keep), o.Buckets, time.Now())
	if err != nil {
		return report, fmt.Errorf("nothing was removed: %w", err)
	}
	if !o.DryRun {
		readers, err := filelock.Take(d.listsDir(), os.O_RDONLY)
		if errors.Is(err, filelock.ErrLocked) {
			err = object.Errorf(object.KindBusy, "a restore or check is reading %s: wait for it to finish", path)
		}
		if err != nil {
			return report, err
		}
		defer readers.Close()
		if err := p.removeExpired(ctx); err != nil {
			return report, err
		}
	}
	report.Decisions = p.decisions
	for _, c := range p.configurations {
		report.Configurations = append(report.Configurations, c.name)
	}
	report.Bytes, err = d.sweep(ctx, p.used, o.DryRun)
	return report, err
}

// removeExpired durably removes snapshots, and then configurations.
func (p *expiry) removeExpired(ctx context.Context) error {
	// A backup that was killed may not have synced the snapshot that now replaces older ones.
	if err := errors.Join(p.dir.syncData(), syncEach(p.bucketDirs...)); err != nil {
		return err
	}
	for _, s := range p.decisions {
		if len(s.Reasons) > 0 {
			continue
		}
		if err := remove(ctx, s.Snapshot.path); err != nil {
			return err
		}
	}
	// All directories: an interrupted run, or a user, may have removed snapshots without a sync.
	if err := errors.Join(syncEach(p.bucketDirs...), syncEach(p.dir.listsDir())); err != nil {
		return err
	}
	for _, c := range p.configurations {
		if err := remove(ctx, c.path); err != nil {
			return err
		}
	}
	return nil
}

func remove(ctx context.Context, path string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// sweep removes the unused pieces and the temporary files of killed runs, and returns their size.
func (d *Dir) sweep(ctx context.Context, used pieceSet, dryRun bool) (freed int64, err error) {
	for _, sub := range []string{dataDir, configurationsDir} {
		n, err := sweepDir(ctx, filepath.Join(d.path, sub), dryRun, func(name string) bool { return strings.HasPrefix(name, newPiece) })
		if freed += n; err != nil {
			return freed, err
		}
	}
	for first := range 256 {
		prefix := fmt.Sprintf("%02x", first)
		n, err := sweepDir(ctx, filepath.Join(d.path, dataDir, prefix), dryRun, func(name string) bool {
			sum, _ := hex.DecodeString(name)
			return isSHA256(name) && strings.HasPrefix(name, prefix) && !used.has(sum)
		})
		if freed += n; err != nil {
			return freed, err
		}
	}
	return freed, ctx.Err()
}

func sweepDir(ctx context.Context, dir string, dryRun bool, unused func(name string) bool) (freed int64, err error) {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for _, f := range files {
		if !f.Type().IsRegular() || !unused(f.Name()) {
			continue
		}
		info, err := f.Info()
		if err == nil && !dryRun {
			err = remove(ctx, filepath.Join(dir, f.Name()))
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return freed, err
		}
		freed += info.Size()
	}
	return freed, nil
}
