package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// importFlags are the settings of import.
type importFlags struct {
	transfers
	from, region, profile, prefix string
	partsFrom                     size
	retryFor                      time.Duration
	noTags, noLocks, noMD5        bool
	unsigned                      bool
}

func (a *app) importCommand() *cobra.Command {
	f := importFlags{partsFrom: 5 << 30}
	c := &cobra.Command{
		Use:   "import --from-s3 URL BUCKET [TARGET]",
		Short: "Copy a bucket from another S3 store",
		Long: `Copy the objects of a bucket from another S3 store, such as MinIO, into a bucket of the same name
or TARGET, with their content types, headers, metadata, tags and times. The credentials and region
for the source are found in the same places as for the AWS tools: AWS_ACCESS_KEY_ID,
AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_PROFILE, ~/.aws. Without credentials, or with
--no-sign-request, requests are anonymous.

You can run it again at any time: it copies new and updated objects, and resumes an interrupted
import. The exit code is 0 only if the copy is complete. Each incomplete object is listed with the
cause: it failed, is newer here, has unreadable tags, or has a retention period or legal hold.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			if f.partsFrom == 0 {
				return usagef("bucketdb import", "--parts-from is 0; give the size of a part")
			}
			source, err := a.openSource(ctx, &f, args[0])
			if err != nil {
				return err
			}
			im := &importer{importFlags: f, from: source, to: client, target: bucketName(args[len(args)-1]), inOne: int64(f.partsFrom),
				progress: newProgress(a.io.err, "import", f.quiet)}
			im.messages = im.progress.above(a.io.err)
			err = im.run(ctx)
			im.progress.done(err != nil)
			if err != nil {
				return err
			}
			fmt.Fprintf(a.io.out, "%s: %d objects copied, %d already present\n", im.target, im.copied, im.same)
			if im.incomplete > 0 {
				err = fmt.Errorf("%d objects are missing or incomplete in %s: see the lines above", im.incomplete, im.target)
			}
			if im.denied {
				return advise(err, deniedAdvice)
			}
			return err
		}),
	}
	f.add(c)
	flags := c.Flags()
	flags.StringVar(&f.from, "from-s3", "", "`URL` of the other store, such as http://minio:9000 (default: AWS_ENDPOINT_URL, or endpoint_url of the profile)")
	flags.StringVar(&f.region, "region", "", "`REGION` of the bucket (default: AWS_REGION, that of the profile, or us-east-1)")
	flags.StringVar(&f.profile, "profile", "", "`NAME` of a profile in ~/.aws (default: AWS_PROFILE)")
	flags.BoolVar(&f.unsigned, "no-sign-request", false, "send anonymous requests to the other store, even if there are AWS credentials")
	flags.StringVar(&f.prefix, "prefix", "", "copy only keys that begin with this `TEXT`")
	flags.Var(&f.partsFrom, "parts-from", "copy larger objects in parts of this `SIZE`, at most the node's --max-object-size")
	flags.DurationVar(&f.retryFor, "retry-for", 10*time.Minute, "`TIME` to wait for a source that throttles or has become unreachable")
	flags.BoolVar(&f.noTags, "no-tags", false, "do not read or copy tags")
	flags.BoolVar(&f.noLocks, "no-locks", false, "accept that retention and legal holds are not copied")
	flags.BoolVar(&f.noMD5, "no-md5", false, "do not compare contents with ETags, for a source whose ETags only look like MD5 sums")
	a.endpointFlag(c)
	return c
}

// importer is one run of import.
type importer struct {
	importFlags
	from     *importSource
	to       *api.Client
	target   string
	inOne    int64
	askLocks bool // the source's bucket may have object locks
	progress *progress

	mu                       sync.Mutex // guards what follows
	messages                 io.Writer
	copied, same, incomplete int64
	denied                   bool // the source answered 403 for an object
}

// objectTries bounds the transfers of one object.
const objectTries = 3

// run lists the source, and looks each key up here: the two listings need not have the same order.
func (im *importer) run(ctx context.Context) error {
	// The target is made only once the source is known to exist.
	begin := sync.OnceValue(func() (err error) {
		if !im.noLocks {
			if im.askLocks, err = im.from.mayHaveLocks(ctx); err != nil {
				return err
			}
		}
		if _, err := im.to.CreateBucket(ctx, im.target, ""); !object.IsKind(err, object.KindBucketExists) {
			return err
		}
		return nil
	})
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, im.jobs))
	found := false
	listErr := im.from.list(gctx, im.prefix, func(there types.Object) {
		found = true
		g.Go(func() error {
			if err := begin(); err != nil {
				return err
			}
			return im.one(gctx, there)
		})
	})
	switch err := g.Wait(); {
	case err != nil:
		return goesOn(err)
	case statusOf(listErr) == http.StatusForbidden:
		return advise(listErr, deniedAdvice)
	case listErr != nil:
		return listErr
	case !found && im.prefix != "":
		return fmt.Errorf("no key in %s at the source begins with %q", im.from.bucket, im.prefix)
	}
	return begin()
}

// one imports an object and counts it. Its error ends the run.
func (im *importer) one(ctx context.Context, there types.Object) error {
	result, err := im.sync(ctx, there)
	for try := 1; try < objectTries && mayPass(err) && ctx.Err() == nil; try++ {
		result, err = im.sync(ctx, there)
	}
	if err != nil && (ctx.Err() != nil || errors.Is(err, errSourceDown) || object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota) ||
		object.IsKind(err, object.KindUnauthenticated) || object.IsKind(err, object.KindBucketNotFound)) {
		return err
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	switch {
	case err != nil:
		result.lacks = []string{plain(err)}
		im.denied = im.denied || statusOf(err) == http.StatusForbidden
	case result.copied:
		im.copied++
	default:
		im.same++
	}
	for _, what := range result.lacks {
		fmt.Fprintf(im.messages, "missing: %s: %s\n", quoteName(*there.Key), oneLine(what))
	}
	if len(result.lacks) > 0 {
		im.incomplete++
	}
	return nil
}

// mayPass reports whether another transfer may succeed. Failed requests to the source have had
// their retries.
func mayPass(err error) bool {
	_, ofRequest := errors.AsType[*smithy.OperationError](err)
	return err != nil && !ofRequest && !errors.Is(err, errNewerHere)
}
