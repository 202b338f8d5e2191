package main

import (
	"errors"
	"fmt"
	"net/http"

	"golang.org/x/sync/errgroup"
)

// scaleFactor is how many times as much the larger deployment stores.
const scaleFactor = 10

// scaleLines are the selected lines that compare two sizes of a store.
type scaleLines struct{ objects, mount []line }

// objectScaleLines returns the lines that compare two sizes of a store through S3. All spread their
// requests over every object. A PUT replaces an object, so that the counts do not change.
func (c *comparison) objectScaleLines() (lines []line) {
	add := func(what string, u unit, each float64, do func(t *target, node, object int) error) {
		lines = append(lines, line{row: row{"scale: S3: " + what, u}, samples: 4, optional: true, prepare: c.needObjects,
			measure: func(t *target) (float64, error) {
				rate, err := c.load(readers, c.window, func(w, i int) error {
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
		return d.list(fmt.Sprintf("%s&start-after=%s", d.lists[node%len(d.lists)], scalePage(object)))
	})
	add("4 KiB PUT", perSecond, 1, onObject(http.MethodPut))
	return lines
}

// scalePage is the common prefix of the keys in an object's page of the listing.
func scalePage(object int) string { return fmt.Sprintf("page%04d-", object/listed) }

func scaleKey(_, _, object int) string {
	return fmt.Sprintf("names/%s%04d", scalePage(object), object%listed)
}

// measureScale prints what each line costs at scaleFactor times the usual size.
func (c *comparison) measureScale(lines scaleLines) (err error) {
	s := *c
	s.table = table{baseline: "the usual size"}
	for _, nodes := range c.nodeCounts() {
		if err == nil {
			err = s.measureScaleNodes(nodes, lines)
		}
	}
	c.lastPhase = s.lastPhase
	c.row("", "", "", "usual size", fmt.Sprint(scaleFactor, " times"), "cost ratio (goal: at most 1.3)")
	for _, column := range s.table.columns {
		for _, r := range s.table.rows {
			usual, many := median(s.table.samples[cell{r, column, baseline}]), median(s.table.samples[cell{r, column, current}])
			c.row(r.name, column, r.unit.name, number(usual), number(many), number(r.unit.factor(usual, many)))
		}
	}
	c.row(fmt.Sprintf("The usual size is %d objects, %d files in a directory, and GOROOT/src/%s.", c.objects, c.files, c.subtree))
	c.row()
	return errors.Join(err, c.out.Flush())
}

// measureScaleNodes fills two deployments of this build, and samples them alternately.
func (c *comparison) measureScaleNodes(nodes int, lines scaleLines) error {
	return c.withPair("scale", nodes, c.binary, setupOf(c.root), func(pair []*target) error {
		column := columnOf(nodes)
		c.phase(column + ": start and settle")
		pair[current].scale, pair[baseline].scale = scaleFactor, 1
		if err := c.measureLines(column, lines.objects, pair); err != nil || len(lines.mount) == 0 {
			return err
		}
		for _, t := range pair {
			t.mounted = &mounted{bucket: "direct", endpoints: t.nodes.Endpoints(0)}
		}
		if err := c.mountAndMeasure(column, lines.mount, pair); err != nil {
			return err
		}
		for _, t := range pair {
			c.table.add(row{"mount: peak memory", mebibytes}, column, t.role, float64(t.peakMemory>>20))
		}
		return nil
	})
}

// needObjects stores a target's objects, and reads each back.
func (c *comparison) needObjects(t *target) error {
	if t.objects > 0 {
		return nil
	}
	t.objects = t.scale * c.objects
	d, err := c.gateway(t.nodes)
	if err != nil {
		return err
	}
	t.apis[s3API] = &d
	put, get := load{size: smallSize, method: http.MethodPut, key: scaleKey}, load{size: smallSize, method: http.MethodGet, key: scaleKey}
	g, ctx := errgroup.WithContext(c.ctx)
	g.SetLimit(readers)
	for object := 0; object < t.objects && ctx.Err() == nil; object++ {
		g.Go(func() error { return errors.Join(d.do(&put, object, object), d.do(&get, object+1, object)) })
	}
	return errors.Join(g.Wait(), c.ctx.Err())
}
