// Command bucketdb is BucketDB whole: the server, the mount, and the verbs that
// look at objects and move them.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
)

// Exit codes.
const (
	exitOK      = 0
	exitFailure = 1
	exitUsage   = 2
)

func main() {
	setHomeForMountHelper(os.Args[0])
	ctx, stop := untilSignal(context.Background())
	code := run(ctx, fromUmount(os.Args), streams{in: os.Stdin, out: os.Stdout, err: os.Stderr}, os.LookupEnv)
	stop()
	os.Exit(code)
}

// streams are where a command reads and writes.
type streams struct {
	in       io.Reader
	out, err io.Writer
}

// run is one run of the command line; it returns the exit code.
func run(ctx context.Context, args []string, io streams, env lookupEnv) int {
	root := newRoot(io, env)
	line := fromMount(root, args)
	if !slices.Equal(line, args) { // a line of /etc/fstab means the same at boot as in root's shell
		root = newRoot(io, withoutDefaultConfig(env))
	}
	root.SetArgs(normalise(root, line))
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	if status, ok := errors.AsType[keeper.ExitError](err); ok {
		return int(status)
	}
	code := exitFailure
	if usage, ok := errors.AsType[*cli.UsageError](err); ok {
		code, usage.Command = exitUsage, cmp.Or(usage.Command, c.CommandPath())
	}
	fmt.Fprint(io.err, cli.Format(err))
	return code
}
