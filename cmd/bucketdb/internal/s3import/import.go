// Package s3import copies buckets from another S3 store, and reports what it could not copy.
//
// Without Options.History it copies current objects, by ordinary writes (object.go). With it, a bucket's versions
// (history.go, key.go) and settings (settings.go) follow the source's, but nothing that was written here is changed
// (origin.go).
package s3import

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/aws/smithy-go"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Options say what is imported, and how.
type Options struct {
	Prefix                 string
	Jobs                   int
	PartSize               int64 // larger objects are copied in parts of this size, which is positive
	NoTags, NoLocks, NoMD5 bool
	DryRun                 bool

	Skip []string // among Skippable; without History, only "encryption" has an effect

	// History adds versions, delete markers, locks, encryption and the bucket's settings. The rest need it.
	History bool
	Verify  bool // compare the content of every version
	// TrustSource follows a source bucket that was made again or lists nothing, although that may delete every copy.
	TrustSource bool
	// MinIO, unless it is nil, has the addresses of the source's webhooks.
	MinIO *MinIOConfig
	// VersionMap, unless it is nil, gets the bucket, the key, the old ID and the new ID of each version.
	VersionMap *csv.Writer
}

func (o *Options) skips(setting string) bool {
	return slices.Contains(o.Skip, setting) || o.NoLocks && setting == "object_lock"
}

// Run copies what the bucket target lacks, and creates it if necessary. It names each
// incomplete object on p, and returns an error only if the import could not go on.
func Run(ctx context.Context, from *Source, to *api.Client, target string, o Options, p *cli.Progress) (Result, error) {
	im := &importer{Options: o, from: from, to: to, target: target, progress: p}
	return im.run(ctx)
}

// importer is one run of import for one bucket.
type importer struct {
	Options
	from     *Source
	to       *api.Client
	target   string
	progress *cli.Progress
	label    string // precedes keys in messages
	unnamed  bool   // the user has not named the target
	users    *users // nil unless they are imported too

	// These are set before the first key is imported.
	queryLocks bool     // the source's bucket may have object locks
	versioned  bool     // it has or had versioning
	exists     bool     // the target, which it need not in a dry run
	versioning string   // the target's
	encrypts   bool     // the target does by default
	noKey      error    // why the nodes cannot encrypt, if that is known
	forecast   forecast // only in a dry run

	// These are set too, but only with history.
	root        object.InodeID // the target's
	queryACLs   bool           // the source's objects may have some
	bucketOwner string         // as the source's ACLs name it

	mu     sync.Mutex // guards result and VersionMap
	result Result
}

func (im *importer) run(ctx context.Context) (Result, error) {
	im.result = Result{Bucket: im.target, options: im.Options}
	run := im.runCurrent
	if im.History {
		run = im.runHistory
	}
	err := run(api.WithPairs(ctx))
	if statusOf(err) == http.StatusForbidden {
		err = cli.Advise(err, deniedAdvice)
	}
	return im.result, err
}

// runCurrent lists the source, and looks each key up here: the two listings need not have the same order.
func (im *importer) runCurrent(ctx context.Context) error {
	// The target is made only once the source is known to exist.
	begin := sync.OnceValue(func() (err error) {
		if !im.NoLocks {
			if im.queryLocks, err = im.from.mayHaveLocks(ctx); err != nil {
				return err
			}
		}
		b, err := im.openTarget(ctx)
		im.versioning, im.encrypts = b.Versioning, b.Encryption
		return err
	})
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, im.Jobs))
	found := false
	listErr := im.from.list(gctx, im.Prefix, func(v version) bool {
		found = true
		g.Go(func() error {
			if err := begin(); err != nil {
				return err
			}
			return im.importKey(gctx, v.key, func(_ bool, out *outcome) error { return im.syncObject(gctx, v, out) })
		})
		return true
	})
	switch err := g.Wait(); {
	case err != nil:
		return cli.AdviseResume(err)
	case listErr != nil:
		return listErr
	case !found && im.Prefix != "":
		return im.errNoKey()
	}
	if err := begin(); err != nil {
		return err
	}
	im.warnOfRest(ctx)
	return im.previewQuota()
}

func (im *importer) errNoKey() error {
	return fmt.Errorf("no key in %s at the source begins with %q", im.from.bucket, im.Prefix)
}

// openTarget returns the target, and creates it unless this is a dry run.
func (im *importer) openTarget(ctx context.Context) (api.Bucket, error) {
	if im.DryRun {
		return im.previewTarget(ctx)
	}
	if _, err := im.to.CreateBucket(ctx, im.target, ""); err != nil && !object.IsKind(err, object.KindBucketExists) {
		// A user who may not create buckets may have this one.
		if _, missing := im.to.Bucket(ctx, im.target); missing != nil {
			return api.Bucket{}, err
		}
	}
	b, err := im.to.Bucket(ctx, im.target)
	im.exists = true
	if !im.History && object.IsKind(err, object.KindPermission) { // a policy may deny this, and allow the writes
		return b, nil
	}
	return b, err
}

// keyTries bounds the attempts for one key.
const keyTries = 3

// importKey imports a key by a function, and counts it. Its error ends the run.
func (im *importer) importKey(ctx context.Context, key string, sync func(again bool, out *outcome) error) error {
	var out outcome
	err := sync(false, &out)
	for try := 1; try < keyTries && im.isRetryable(err) && !endsBucket(ctx, err); try++ {
		out = out.repeated()
		err = sync(true, &out)
	}
	if err != nil && endsBucket(ctx, err) {
		return err
	}
	return im.record(key, &out, err)
}

// endsAll reports whether an error would recur in every bucket.
func endsAll(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, errSourceDown) || object.IsKind(err, object.KindVersion) ||
		object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindUnauthenticated)
}

func endsBucket(ctx context.Context, err error) bool {
	return endsAll(ctx, err) || object.IsKind(err, object.KindQuota) || object.IsKind(err, object.KindBucketNotFound)
}

// isRetryable reports whether another transfer may succeed. Failed requests to the source have had
// their retries. With history, the key is listed again first, which helps if it has changed.
func (im *importer) isRetryable(err error) bool {
	if _, ofRequest := errors.AsType[*smithy.OperationError](err); ofRequest {
		return im.History && (statusOf(err) == http.StatusNotFound || statusOf(err) == http.StatusPreconditionFailed)
	}
	_, isPermanent := errors.AsType[permanent](err)
	return err != nil && !isPermanent && !slices.ContainsFunc([]error{errNewerHere, errWrittenHere, errCustomerKey, errTooManyVersions},
		func(final error) bool { return errors.Is(err, final) })
}
