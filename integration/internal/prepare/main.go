// Command prepare builds the latest release for the long tests, so that no test's deadline includes that.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

func main() {
	short := flag.Bool("short", false, "build nothing, since no test runs a release with -short")
	if flag.Parse(); *short {
		return
	}
	if err := released.Prepare(context.Background(), os.Stderr, released.Latest); err != nil {
		fmt.Fprintln(os.Stderr, "prepare:", err)
		os.Exit(1)
	}
}
