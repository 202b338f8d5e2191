package simulate

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// withUnflushedVersion runs a test for each call that makes a version of the holder's data file, which
// has unflushed data.
func withUnflushedVersion(t *testing.T, run func(t *testing.T, r *rivals, remove func(context.Context) error)) {
	for _, call := range []string{"unlink", "rename"} {
		t.Run(call, func(t *testing.T) {
			withRivals(t, func(t *testing.T, r *rivals) {
				must(t, r.holder.core.SyncAll(t.Context()))
				_, err := r.admin.SetVersioning(t.Context(), bucket, true)
				must(t, err)
				time.Sleep(2 * time.Second) // each node learns of it by itself
				r.holder.list(r.root)
				r.data = r.create("file")
				must(t, r.write(r.data, 0, "old"))
				must(t, r.holder.core.Sync(t.Context(), r.holder, r.data))
				must(t, r.write(r.data, 3, " and new"))
				run(t, r, func(ctx context.Context) error {
					if call == "unlink" {
						return r.holder.core.Unlink(ctx, r.at("file"))
					}
					return r.holder.core.Rename(ctx, r.at("log"), r.at("file"), api.RenameFlags{})
				})
			})
		})
	}
}

// hasWholeVersion reports whether a noncurrent version of the file has all that was written.
func (r *rivals) hasWholeVersion() bool {
	page, err := r.admin.Versions(r.t.Context(), bucket, api.ListOptions{Prefix: "file"})
	must(r.t, err)
	return slices.ContainsFunc(page.Versions, func(v api.Version) bool { return !v.Latest && int(v.Object.Size) == len("old and new") })
}

func TestRemovalFailsWhileItsVersionCannotBeFlushed(t *testing.T) {
	withUnflushedVersion(t, func(t *testing.T, r *rivals, remove func(context.Context) error) {
		r.holder.refusing.Store(true)
		if r.holder.writeback { // the flush is a step, and the removal follows it in the log
			must(t, errors.Join(remove(t.Context()), r.holder.core.SyncAll(t.Context())))
			if !r.hasWholeVersion() {
				t.Error("the version lacks the unflushed data")
			}
			return
		}
		interrupted, stop := context.WithTimeoutCause(t.Context(), time.Second, op.ErrInterrupted)
		defer stop()
		start := time.Now()
		if err := remove(interrupted); err == nil || time.Since(start) > time.Second {
			t.Errorf("with a signal after 1s: %v after %s", err, time.Since(start))
		}
		if r.holder.core.Cache.Directories() == 0 {
			t.Error("the signal has cost the mount its delegations")
		}
		// As in a close, the flush in flight and then the call's own run into their deadlines.
		if err := remove(t.Context()); err == nil || time.Since(start) > 2*opTimeout+time.Second {
			t.Errorf("without a signal: %v after %s", err, time.Since(start))
		}
		r.holder.refusing.Store(false)
		err := errors.Join(remove(t.Context()), r.holder.core.Sync(t.Context(), r.holder, r.data))
		if err != nil || !r.hasWholeVersion() {
			t.Errorf("after the outage: %v; the version is whole: %v", err, r.hasWholeVersion())
		}
	})
}

// A full bucket must not keep a file from being removed.
func TestWriterLearnsThatARemovalsFlushWasRefused(t *testing.T) {
	withUnflushedVersion(t, func(t *testing.T, r *rivals, remove func(context.Context) error) {
		setQuota := func(bytes int64) {
			_, err := r.admin.SetQuota(t.Context(), bucket, api.Quota{Bytes: bytes})
			must(t, err)
			time.Sleep(2 * time.Second)
		}
		setQuota(1)
		const grace = 1 << 30 // another client takes it, so that the quota refuses the accepted data
		must(t, errorOf(r.admin.ReserveFiles(t.Context(), r.root, api.ReserveRequest{Least: grace, Most: grace, Accepted: true})))
		must(t, remove(t.Context()))
		setQuota(2 * grace)
		closed, synced := r.holder.core.Close(t.Context(), r.holder, r.data, owner), r.holder.core.Sync(t.Context(), r.holder, r.data)
		if !cluster.IsNoSpace(closed) || !cluster.IsNoSpace(synced) {
			t.Errorf("close: %v; fsync: %v; the version is whole: %v", closed, synced, r.hasWholeVersion())
		}
		must(t, r.write(r.data, 0, "OLD"))
		must(t, r.holder.core.Sync(t.Context(), r.holder, r.data))
		if data, err := r.read(r.data); data != "OLD and new" {
			t.Errorf("the open file has %q, %v", data, err)
		}
	})
}
