package growth

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A layout lists every scheme that its width has ever had. This file finds those that no bucket has any
// more, so that they do not limit the status's promise for writing.

const (
	// idleSchemesAge is for how long a search of the buckets is trusted.
	idleSchemesAge = 5 * time.Second
	// idleSchemesTimeout bounds a search. What it has not decided counts as used.
	idleSchemesTimeout = time.Second
)

// idleSchemes is the result of the last search.
type idleSchemes struct {
	searching sync.Mutex // guards uses; never waited for
	uses      map[object.Scheme]*use

	mu    sync.Mutex // guards what follows
	list  []object.Scheme
	began time.Time
}

// IdleSchemes returns the schemes that share a width with others, and that no bucket has had lately.
func (svc *Service) IdleSchemes(ctx context.Context, s *control.State) []object.Scheme {
	last := &svc.idle
	last.mu.Lock()
	list, began := last.list, last.began
	last.mu.Unlock()
	if time.Since(began) < idleSchemesAge {
		return list
	}
	if !last.searching.TryLock() {
		if time.Since(began) > 2*idleSchemesAge {
			return nil
		}
		return list
	}
	defer last.searching.Unlock()
	began = time.Now()
	list = svc.findIdleSchemes(ctx, s)
	last.mu.Lock()
	defer last.mu.Unlock()
	last.list, last.began = list, began
	return list
}

func (svc *Service) findIdleSchemes(ctx context.Context, s *control.State) (list []object.Scheme) {
	ctx, cancel := context.WithTimeout(ctx, idleSchemesTimeout)
	defer cancel()
	if svc.idle.uses == nil {
		svc.idle.uses = map[object.Scheme]*use{}
	}
	for _, l := range s.Layouts {
		for _, data := range l.Schemes {
			scheme, err := object.NewScheme(max(data, 1), l.Width-max(data, 1))
			if err != nil || len(l.Schemes) == 1 || scheme == object.DefaultScheme { // any new bucket has that
				continue
			}
			if svc.idle.uses[scheme] == nil {
				svc.idle.uses[scheme] = &use{}
			}
			used, err := svc.hasBucket(ctx, func(s object.Scheme) bool { return s == scheme }, svc.idle.uses[scheme])
			if !used && err == nil {
				list = append(list, scheme)
			}
		}
	}
	if list != nil && svc.mayBeReencoding(ctx) {
		return nil
	}
	return list
}

// mayBeReencoding reports whether some directory or file may still have another scheme than its bucket.
func (svc *Service) mayBeReencoding(ctx context.Context) (pending bool) {
	for id := range svc.Coord.PartitionIDs(object.Control) {
		err := svc.Coord.InView(ctx, id, func(v *namespace.View) error {
			walks, err1 := v.Rewrites()
			files, err2 := v.Strays(0, 1)
			pending = len(walks)+len(files) > 0
			return errors.Join(err1, err2)
		})
		if pending || err != nil {
			return true
		}
	}
	return false
}
