package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// sampledShare is the part of the usual directory that one sample creates or removes.
const sampledShare = 20

// mountScaleLines returns the lines that compare a directory, and a tree, with one that is
// scaleFactor times as large. Both are filled through the mount that is then measured.
func (b *bench) mountScaleLines() []line {
	rate := func(name string, samples int, prepare func(*target) error, measure func(*target) (float64, error)) line {
		return line{row: row{"scale: mount: " + name, perSecond}, samples: samples, stage: scaled, prepare: prepare, measure: measure}
	}
	needFiles := func(t *target) error { return b.resizeDirectory(t, max(t.files, t.scale*b.files)) }
	changeFiles := func(by int) func(*target) (float64, error) {
		return func(t *target) (float64, error) {
			start := time.Now()
			err := b.resizeDirectory(t, t.files+by)
			return float64(max(by, -by)) / time.Since(start).Seconds(), err
		}
	}
	needTrees := func(extra int) func(*target) error {
		return func(t *target) error { return b.resizeForest(t, t.scale+extra) }
	}
	changeTrees := func(by int) func(*target) (float64, error) {
		return func(t *target) (float64, error) {
			files, _, err := b.walk(b.in.dir, "tree")
			if err != nil {
				return 0, err
			}
			start := time.Now()
			err = b.resizeForest(t, t.trees+by)
			return float64(files) / time.Since(start).Seconds(), err
		}
	}
	warm := func(name string) func(*target) error {
		return func(t *target) error {
			if _, _, err := b.walk(t.dir, name); err != nil {
				return err
			}
			return b.sleep(cacheExpiry)
		}
	}
	findFiles := func(t *target) (float64, error) { return b.walkRate(t, "flat", t.files) }
	findTrees := func(t *target) (float64, error) {
		files, _, err := b.walk(b.in.dir, "tree")
		if err != nil {
			return 0, err
		}
		return b.walkRate(t, "forest", t.trees*files)
	}
	return onMount(false,
		rate("directory, create", 2, needFiles, changeFiles(b.files/sampledShare)),
		rate("directory, unlink", 2, needFiles, changeFiles(-b.files/sampledShare)),
		rate("directory, find, cold", 2, steps(needFiles, b.makeCold), findFiles),
		rate("directory, find, warm", 1, steps(needFiles, warm("flat")), findFiles),
		rate("tree, cp -a", 1, needTrees(0), changeTrees(+1)),
		rate("tree, rm -rf", 1, needTrees(1), changeTrees(-1)),
		rate("tree, find, cold", 2, steps(needTrees(0), b.makeCold), findTrees),
		rate("tree, find, warm", 2, steps(needTrees(0), warm("forest")), findTrees),
		line{row: row{"scale: mount: peak memory", mebibytes}, samples: 1, stage: scaled, prepare: b.makeCold,
			measure: func(t *target) (float64, error) { return float64(t.peakMemory >> 20), nil }},
	)
}

// resizeDirectory creates or removes small files until the directory "flat" has this many.
func (b *bench) resizeDirectory(t *target, files int) error {
	const size = 100
	dir := filepath.Join(t.dir, "flat")
	// The multiplier is odd, so names are distinct, and it scatters them over the directory.
	path := func(i int) string { return filepath.Join(dir, fmt.Sprintf("%08x", uint32(i)*2654435761)) }
	err := os.MkdirAll(dir, 0o755)
	for ; err == nil && t.files != files; err = cmp.Or(err, b.ctx.Err()) {
		if t.files < files {
			err = os.WriteFile(path(t.files), b.in.content[:size], 0o644)
			t.files++
		} else {
			t.files--
			err = os.Remove(path(t.files))
		}
	}
	return err
}

// resizeForest copies or removes the source tree until the directory "forest" has this many copies.
func (b *bench) resizeForest(t *target, trees int) (err error) {
	for err == nil && t.trees != trees {
		if t.trees < trees {
			err = b.untimed(fmt.Sprintf(`mkdir -p "$1/forest"; cp -a "$2" "$1/forest/%d"`, t.trees))(t)
			t.trees++
		} else {
			t.trees--
			err = b.untimed(fmt.Sprintf(`rm -rf "$1/forest/%d"`, t.trees))(t)
		}
	}
	return err
}

// walk reads the size of each file below dir/name, and counts the files.
func (b *bench) walk(dir, name string) (files int, took time.Duration, err error) {
	out, took, err := b.script(fmt.Sprintf(`find "$1/%s" -type f -printf '%%s\n'`, name), dir, b.in)
	return bytes.Count(out, []byte("\n")), took, err
}

// walkRate returns the files per second of a walk, which must find this many.
func (b *bench) walkRate(t *target, name string, want int) (float64, error) {
	files, took, err := b.walk(t.dir, name)
	if err == nil && files != want {
		err = fmt.Errorf("%s has %d files, want %d", name, files, want)
	}
	return float64(files) / took.Seconds(), err
}
