// Command bench measures the working tree on this machine, beside releases and other systems.
// docs/reference/performance.md describes the method.
//
//	go run ./integration/bench [-only REGEXP] [-beside LIST] [-full] | tee bench.txt
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

func main() {
	if len(os.Args) == 4 && os.Args[1] == "reference" { // this program again, as what we compare with
		fail(reference(os.Args[2], os.Args[3]))
		return
	}
	var o options
	flag.StringVar(&o.parent, "dir", "/var/tmp", "`DIR` for the data, on the disk to measure")
	flag.StringVar(&o.only, "only", "", "run the lines that match this `REGEXP`, optional ones included;\n\"scale\" compares the usual size of a store with ten times that")
	flag.BoolVar(&o.all, "all", false, "run the optional lines too")
	flag.BoolVar(&o.list, "list", false, "print the selected lines, and measure nothing")
	flag.StringVar(&o.beside, "beside", "release,loopback,synced,minio,weed", "the `LIST` of references: release (the latest), first (release, for the GET after a PUT),\nroot (this build, as root), plain (this build, without versioning), loopback,\nsynced (loopback, where a second process behind TCP syncs each call that a mount commits), disk, http (servers that store nothing), minio, weed")
	flag.StringVar(&o.before, "before", "", "measure this `BINARY` in place of the latest release")
	flag.StringVar(&o.built, "binary", "", "measure this `BINARY` as this build, and do not build the working tree")
	flag.BoolVar(&o.openUpgrade, "open-upgrade", false, "measure this build in the formats of the latest release, as before an upgrade is finished")
	flag.BoolVar(&o.short, "short", false, "tiny sizes, to see that everything works")
	flag.BoolVar(&o.full, "full", false, "the full sizes: 1 GiB files and the whole Go tree")
	flag.StringVar(&o.tree, "tree", "", "copy and read this `DIRECTORY` of GOROOT/src")
	flag.IntVar(&o.objectCount, "objects", 0, "the `NUMBER` of objects in the lines on scale and snapshots")
	flag.IntVar(&o.overwrite, "overwrite", 0, "the size in `MIB` of the file in the lines on write amplification")
	flag.IntVar(&o.nodes, "nodes", 0, "measure only this `NUMBER` of nodes, 1 or 3")
	flag.BoolVar(&o.noDelay, "no-delay", false, "omit the mount's rows with added round-trip time")
	flag.DurationVar(&o.roundTrip, "round-trip", time.Millisecond, "the `TIME` that those rows add between mount and nodes")
	flag.IntVar(&o.repeat, "repeat", 1, "take `N` times as many samples of each line")
	flag.StringVar(&o.mountFlags, "mount-flags", "", "further `FLAGS` for the mounts of this build, separated by spaces")
	flag.BoolVar(&o.root, "root", false, "work as root in buckets without settings, instead of as the user of one bucket with a quota")
	flag.BoolVar(&o.versioning, "versioning", true, "give that user's bucket versioning")
	flag.Bool("quick", false, "deprecated, and ignored: the quick lines are the default")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fail(run(ctx, o))
}

// options are the command line's flags.
type options struct {
	parent, only, beside, before, built, tree, mountFlags string
	all, list, short, full, noDelay                       bool
	root, versioning, openUpgrade                         bool
	nodes, repeat, objectCount, overwrite                 int
	roundTrip                                             time.Duration
}

// sizes determine how long a run takes.
type sizes struct {
	subtree        string        // of GOROOT/src
	fileMiB        int           // of the large file
	overwrittenMiB int           // of the file in the lines on write amplification
	transactions   int           // of SQLite
	objects        int           // the usual number, in the lines on scale and snapshots
	files          int           // the usual number in one directory, in the scale lines
	window         time.Duration // of one sample of a rate
	idle           time.Duration // for which idle nodes are watched
}

func (o options) sizes() sizes {
	s := sizes{subtree: "net", fileMiB: 64, overwrittenMiB: 64, transactions: 15, objects: listed, files: 2000, window: 300 * time.Millisecond, idle: 2 * time.Second}
	switch {
	case o.short:
		s = sizes{subtree: "text", fileMiB: 4, overwrittenMiB: 1, transactions: 2, objects: listed, files: 20, window: 20 * time.Millisecond, idle: 200 * time.Millisecond}
	case o.full:
		s = sizes{subtree: ".", fileMiB: 1024, overwrittenMiB: 128, transactions: 1000, objects: 10 * listed, files: 50_000, window: 2 * time.Second, idle: 10 * time.Second}
	}
	s.subtree, s.objects, s.overwrittenMiB = cmp.Or(o.tree, s.subtree), cmp.Or(o.objectCount, s.objects), cmp.Or(o.overwrite, s.overwrittenMiB)
	return s
}

func fail(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// bench is one run.
type bench struct {
	options
	sizes
	ctx                context.Context
	dir                string
	binary             string // the working tree's build
	references         []role
	in                 *input
	table              table
	notes              []string // printed below the table
	started, lastPhase time.Time
}

// run measures the selected lines in a directory that it removes. After an error it prints the part
// of the table that it has.
func run(ctx context.Context, o options) (err error) {
	b := &bench{options: o, sizes: o.sizes(), ctx: ctx, started: time.Now(), lastPhase: time.Now()}
	if o.repeat < 1 || o.roundTrip <= 0 || min(o.objectCount, o.overwrite) < 0 || !slices.Contains([]int{0, 1, clusterNodes}, o.nodes) {
		return errors.New("-repeat must be at least 1, sizes and -round-trip positive, and -nodes 1 or 3")
	}
	if b.references, err = parseRoles(o.beside); err != nil {
		return err
	}
	lines, err := b.selectLines()
	if err != nil || o.list {
		for _, l := range lines {
			fmt.Println(l.name)
		}
		return err
	}
	if b.dir, err = os.MkdirTemp(o.parent, "bucketdb-bench-"); err != nil {
		return err
	}
	defer func() {
		if ctx.Err() != nil { // Ctrl-C reaches the nodes and mounts too; their errors say nothing
			err = errors.New("interrupted")
		}
		err = errors.Join(err, os.RemoveAll(b.dir))
	}()
	if b.binary, err = b.thisBuild(); err != nil {
		return err
	}
	if b.in, err = b.newInput(b.subtree, b.fileMiB<<20); err != nil {
		return err
	}
	defer b.in.large.Close()
	b.phase("build and input")
	for _, nodes := range []int{1, clusterNodes} {
		if err == nil && cmp.Or(o.nodes, nodes) == nodes {
			err = b.measureNodes(nodes, lines)
		}
	}
	return errors.Join(err, b.report())
}

// thisBuild returns the binary to measure.
func (b *bench) thisBuild() (string, error) {
	if b.built != "" {
		return filepath.Abs(b.built)
	}
	return harness.Build(b.ctx, b.dir, false)
}

func (b *bench) report() error {
	b.summarizeJobs()
	fmt.Printf("BucketDB bench, %s, %s, %d CPUs\n\n", time.Now().Format(time.DateOnly), runtime.Version(), runtime.NumCPU())
	err := b.table.print(os.Stdout)
	fmt.Printf("\nA factor above 1 means that this build is better. Half of the samples lie within the ± of their median.\nTree: GOROOT/src/%s. Large file: %d MiB.\n", b.subtree, b.fileMiB)
	if b.root {
		fmt.Println("The clients are root, in buckets without settings.")
	} else {
		fmt.Printf("Each client is the user of one bucket with a quota; versioning: %t.\n", b.versioning)
	}
	for _, note := range b.notes {
		fmt.Println(note)
	}
	fmt.Printf("Total: %v.\n", time.Since(b.started).Round(time.Second))
	return err
}

// note adds a line below the table, once.
func (b *bench) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(b.notes, text) {
		b.notes = append(b.notes, text)
	}
}
