// Command prepare builds the releases that the tests run, so that no test's deadline includes that.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

func main() {
	short := flag.Bool("short", false, "build only what the tests need with -short")
	flag.Parse()
	if err := released.Prepare(context.Background(), os.Stderr, *short); err != nil {
		fmt.Fprintln(os.Stderr, "prepare:", err)
		os.Exit(1)
	}
}
