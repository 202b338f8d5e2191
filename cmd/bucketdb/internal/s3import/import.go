// Package s3import copies a bucket from another S3 store, and reports what it could not copy.
package s3import

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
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
}

// Result counts the objects of an import.
type Result struct {
	Copied, Present int64
	incomplete      int64
	denied          bool // the source responded with 403 for an object
}

// Err returns nil if the copy in the bucket target is complete.
func (r Result) Err(target string) error {
	if r.incomplete == 0 {
		return nil
	}
	err := fmt.Errorf("%d objects are missing or incomplete in %s: see the lines above", r.incomplete, target)
	if r.denied {
		return cli.Advise(err, deniedAdvice)
	}
	return err
}

// Run copies what the bucket target lacks, and creates it if necessary. It names each
// incomplete object on p, and returns an error only if the import could not go on.
func Run(ctx context.Context, from *Source, to *api.Client, target string, o Options, p *cli.Progress) (Result, error) {
	im := &importer{Options: o, from: from, to: to, target: target, progress: p}
	err := im.run(ctx)
	return im.result, err
}

// importer is one run of import.
type importer struct {
	Options
	from       *Source
	to         *api.Client
	target     string
	queryLocks bool // the source's bucket may have object locks
	progress   *cli.Progress

	mu     sync.Mutex // guards result
	result Result
}

// objectTries bounds the transfers of one object.
const objectTries = 3

// run lists the source, and looks each key up here: the two listings need not have the same order.
func (im *importer) run(ctx context.Context) error {
	// The target is made only once the source is known to exist.
	begin := sync.OnceValue(func() (err error) {
		if !im.NoLocks {
			if im.queryLocks, err = im.from.mayHaveLocks(ctx); err != nil {
				return err
			}
		}
		if _, err := im.to.CreateBucket(ctx, im.target, ""); !object.IsKind(err, object.KindBucketExists) {
			return err
		}
		return nil
	})
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, im.Jobs))
	found := false
	listErr := im.from.list(gctx, im.Prefix, func(listed types.Object) {
		found = true
		g.Go(func() error {
			if err := begin(); err != nil {
				return err
			}
			return im.importObject(gctx, listed)
		})
	})
	switch err := g.Wait(); {
	case err != nil:
		return cli.AdviseResume(err)
	case statusOf(listErr) == http.StatusForbidden:
		return cli.Advise(listErr, deniedAdvice)
	case listErr != nil:
		return listErr
	case !found && im.Prefix != "":
		return fmt.Errorf("no key in %s at the source begins with %q", im.from.bucket, im.Prefix)
	}
	return begin()
}

// importObject imports an object and counts it. Its error ends the run.
func (im *importer) importObject(ctx context.Context, listed types.Object) error {
	result, err := im.sync(ctx, listed)
	for try := 1; try < objectTries && isRetryable(err) && ctx.Err() == nil; try++ {
		result, err = im.sync(ctx, listed)
	}
	if err != nil && (ctx.Err() != nil || errors.Is(err, errSourceDown) || object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota) ||
		object.IsKind(err, object.KindUnauthenticated) || object.IsKind(err, object.KindBucketNotFound)) {
		return err
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	switch {
	case err != nil:
		result.lacks = []string{cli.Message(err)}
		im.result.denied = im.result.denied || statusOf(err) == http.StatusForbidden
	case result.copied:
		im.result.Copied++
	default:
		im.result.Present++
	}
	for _, what := range result.lacks {
		im.progress.Printf("missing: %s: %s", cli.Quote(*listed.Key), cli.OneLine(what))
	}
	if len(result.lacks) > 0 {
		im.result.incomplete++
	}
	return nil
}

// isRetryable reports whether another transfer may succeed. Failed requests to the source have had
// their retries.
func isRetryable(err error) bool {
	_, ofRequest := errors.AsType[*smithy.OperationError](err)
	return err != nil && !ofRequest && !errors.Is(err, errNewerHere)
}
