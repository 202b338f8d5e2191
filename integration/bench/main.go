// Command bench measures BucketDB on this machine. With -quick it compares the working tree with
// the released build; without, with the bare disk, gin, net/http, go-fuse's loopback, MinIO and
// SeaweedFS. docs/performance.md describes the method.
//
//	go run ./integration/bench [-quick] [-dir DIR] [-only WORD] [-full] [-short] | tee bench.txt
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

func main() {
	if len(os.Args) == 4 && os.Args[1] == "reference" { // this program again, as what we compare with
		fail(reference(os.Args[2], os.Args[3]))
		return
	}
	var o options
	flag.BoolVar(&o.quick, "quick", false, "compare this build with the latest release, in about five minutes")
	flag.StringVar(&o.parent, "dir", "/var/tmp", "`DIR` for the data, on the disk to measure")
	flag.StringVar(&o.only, "only", "", "run only the parts whose name contains `WORD`: rest, s3, three, put, mount, node, cluster, snapshots;\nwith -quick, the lines that match this regular expression, optional ones included;\n\"scale\" compares the usual size of a store with ten times that")
	flag.StringVar(&o.before, "before", "", "measure this `BINARY`, an older build, beside ours in the parts s3 and mount;\nwith -quick, in place of the released build")
	flag.BoolVar(&o.short, "short", false, "measure each rate for a moment only: to see that all of it works")
	flag.BoolVar(&o.full, "full", false, "the full sizes: 1 GiB files and the whole Go tree")
	flag.IntVar(&o.nodes, "nodes", 0, "with -quick, measure only this `NUMBER` of nodes, 1 or 3")
	flag.BoolVar(&o.noDelay, "no-delay", false, "with -quick, omit the column with added round-trip time")
	flag.IntVar(&o.repeat, "repeat", 1, "with -quick, take `N` times as many samples of each line")
	flag.StringVar(&o.mountFlags, "mount-flags", "", "further `FLAGS` for the mounts of this build, separated by spaces")
	flag.BoolVar(&o.root, "root", false, "with -quick, work as root in buckets without settings, instead of as\na user of only its own buckets, which have a quota and versioning")
	flag.BoolVar(&o.againstRoot, "against-root", false, "with -quick, compare with this build as -root, in place of the released build")
	flag.StringVar(&o.tree, "tree", "", "with -quick, copy and read this `DIRECTORY` of GOROOT/src")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fail(run(ctx, o))
}

// options are the command line's flags.
type options struct {
	quick, full, short bool
	noDelay            bool
	root, againstRoot  bool
	tree               string
	parent, only       string
	before             string // an older build; "": none
	nodes, repeat      int
	mountFlags         string
}

func fail(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run measures all parts in a directory that it removes.
func run(ctx context.Context, o options) (err error) {
	started := time.Now()
	dir, err := os.MkdirTemp(o.parent, "bucketdb-bench-")
	if err != nil {
		return err
	}
	defer func() {
		if ctx.Err() != nil { // Ctrl-C reaches the nodes and mounts too; their errors say nothing
			err = errors.New("interrupted")
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	binary, err := harness.Build(ctx, dir, false)
	if err != nil {
		return err
	}
	b := &bench{options: o, ctx: ctx, dir: dir, binary: binary, out: tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)}
	fmt.Printf("BucketDB bench, %s, %s, %d CPUs\n\n", time.Now().Format(time.DateOnly), runtime.Version(), runtime.NumCPU())
	if o.quick {
		return b.compareBuilds(started)
	}
	b.row("measure", "bucketdb", "beside", "what", "ratio", "goal")
	for _, part := range []struct {
		name string
		run  func() error
	}{{"rest", b.rest}, {"s3", b.s3}, {"three", b.s3Cluster}, {"put", b.puts}, {"mount", b.mounts}, {"node", b.node}, {"cluster", b.cluster},
		{"snapshots", b.snapshots}} {
		if !strings.Contains(part.name, o.only) {
			continue
		}
		if err := part.run(); err != nil {
			return errors.Join(fmt.Errorf("%s: %w", part.name, err), b.out.Flush())
		}
		if err := b.out.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// bench is one run.
type bench struct {
	options
	ctx    context.Context
	dir    string
	binary string
	out    *tabwriter.Writer
}

// row prints a line of the table.
func (b *bench) row(cells ...string) { fmt.Fprintln(b.out, strings.Join(cells, "\t")) }

// rate prints a line in which more is better.
func (b *bench) rate(measure string, ours, theirs float64, unit, what, goal string) {
	b.row(measure, fmt.Sprintf("%.0f %s", ours, unit), fmt.Sprintf("%.0f %s", theirs, unit), what, fmt.Sprintf("%.2f", ours/theirs), goal)
}

// times prints a line in which less is better.
func (b *bench) times(measure string, ours, theirs time.Duration, what, goal string) {
	b.row(measure, ours.Round(time.Millisecond).String(), theirs.Round(time.Millisecond).String(), what,
		fmt.Sprintf("%.2f", ours.Seconds()/theirs.Seconds()), goal)
}

// sub makes a directory below the run's.
func (b *bench) sub(name string) (string, error) {
	path := filepath.Join(b.dir, name)
	return path, os.MkdirAll(path, 0o755)
}

// start runs a fresh node with the default settings.
func (b *bench) start(name string, args ...string) (*harness.Node, error) {
	dir, err := b.sub(name)
	if err != nil {
		return nil, err
	}
	n, err := harness.NewNode(b.binary, dir, append([]string{"--log-level", "warn"}, args...)...)
	if err != nil {
		return nil, err
	}
	return n, n.Start(b.ctx)
}
