package s3import

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var errNoBucket = errors.New("the source shows these credentials no bucket")

// Summary is the result of importing a whole store.
type Summary struct {
	Buckets []Result
	// Users is a line about them, or "" without an export.
	Users      string
	incomplete []error
}

// Err returns nil if the copy is complete.
func (s *Summary) Err() error { return errors.Join(s.incomplete...) }

// RunAll imports every bucket of the source with its history and, unless export is nil, the users of that. A bucket that
// fails does not keep the others from being imported. The error says that the import could not go on.
func RunAll(ctx context.Context, from *Source, to *api.Client, export *minioiam.Export, o Options, p *cli.Progress) (s Summary, err error) {
	created, err := from.buckets(ctx, nil)
	names := slices.Sorted(maps.Keys(created))
	switch {
	case statusOf(err) == 403:
		return s, cli.Advise(err, deniedAdvice)
	case err != nil:
		return s, err
	case len(names) == 0 && export == nil:
		return s, errNoBucket
	case len(names) == 0: // its users may still have access to lose
		s.incomplete = append(s.incomplete, errNoBucket)
	}
	var u *users
	o.History = true
	importerOf := func(name string) *importer {
		return &importer{Options: o, from: &Source{from.store, name}, to: to, target: name, progress: p, label: name + "/", unnamed: true, users: u}
	}
	if export != nil {
		u = &users{Translation: export.Translate(from.accessKey(ctx), time.Now()), progress: p, applied: map[string]bool{}}
		if err := u.follow(ctx, to, importerOf, o.DryRun); err != nil {
			return s, err
		}
		if s.Users = u.summary(o.DryRun); u.incomplete > 0 {
			s.incomplete = append(s.incomplete, fmt.Errorf("%d users or groups are missing or incomplete: see the lines above", u.incomplete))
		}
	}
	for _, name := range names {
		result, err := importerOf(name).run(ctx)
		s.Buckets = append(s.Buckets, result)
		switch {
		case err != nil && endsAll(ctx, err):
			return s, errors.Join(s.Err(), err)
		case err != nil:
			s.incomplete = append(s.incomplete, fmt.Errorf("the bucket %s is incomplete: %w", name, err))
		case result.Err() != nil:
			s.incomplete = append(s.incomplete, result.Err())
		}
	}
	if u == nil {
		return s, nil
	}
	ours, err := to.Buckets(ctx)
	if err != nil {
		return s, errors.Join(s.Err(), err)
	}
	for _, b := range ours {
		if name := string(b.Name); !u.applied[name] {
			if err := importerOf(name).reviewAccess(ctx); err != nil && !object.IsKind(err, object.KindBucketNotFound) {
				s.incomplete = append(s.incomplete, fmt.Errorf("the users' access to %s: %w", name, err))
			}
		}
	}
	return s, nil
}
