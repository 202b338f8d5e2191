package main

import (
	"errors"
	"fmt"
	"net/http"

	"golang.org/x/sync/errgroup"
)

// scaleFactor is how many times as much the larger deployment stores.
const scaleFactor = 10

// objectScaleLines returns the lines that compare two sizes of a store through S3. All spread their
// requests over every object. A PUT replaces an object, so that the counts do not change.
func (b *bench) objectScaleLines() (lines []line) {
	add := func(what string, u unit, each float64, do func(t *target, node, object int) error) {
		lines = append(lines, line{row: row{"scale: S3: " + what, u}, samples: 4, stage: scaled, on: isBuild, prepare: b.needObjects,
			measure: func(t *target) (float64, error) {
				rate, err := b.load(readers, b.window, func(w, i int) error {
					const stride = 7919 // a prime, so that every object has its turn
					return do(t, w+i, int(t.requests.Add(1)*stride%int64(t.objects)))
				})
				return rate * each, err
			}})
	}
	onObject := func(method string) func(*target, int, int) error {
		l := &load{size: smallSize, method: method, key: scaleKey}
		return func(t *target, node, object int) error { return t.apis[s3API].do(l, node, object) }
	}
	add("4 KiB GET", perSecond, 1, onObject(http.MethodGet))
	add("4 KiB HEAD", perSecond, 1, onObject(http.MethodHead))
	add("LIST", keysPerSecond, listed, func(t *target, node, object int) error {
		d := t.apis[s3API]
		return d.list(fmt.Sprintf("%s&start-after=names%%2F%s", d.lists[node%len(d.lists)], scalePage(object)))
	})
	add("4 KiB PUT", perSecond, 1, onObject(http.MethodPut))
	return lines
}

// scalePage is the common prefix of the keys in an object's page of the listing.
func scalePage(object int) string { return fmt.Sprintf("page%04d-", object/listed) }

func scaleKey(_, _, object int) string {
	return fmt.Sprintf("names/%s%04d", scalePage(object), object%listed)
}

// needObjects stores a target's objects, and reads each back.
func (b *bench) needObjects(t *target) error {
	if t.objects > 0 {
		return nil
	}
	t.objects = t.scale * b.objects
	d, err := b.gateway(t.nodes)
	if err != nil {
		return err
	}
	t.apis[s3API] = d
	put, get := load{size: smallSize, method: http.MethodPut, key: scaleKey}, load{size: smallSize, method: http.MethodGet, key: scaleKey}
	g, ctx := errgroup.WithContext(b.ctx)
	g.SetLimit(readers)
	for object := 0; object < t.objects && ctx.Err() == nil; object++ {
		g.Go(func() error { return errors.Join(d.do(&put, object, object), d.do(&get, object+1, object)) })
	}
	return errors.Join(g.Wait(), b.ctx.Err())
}
