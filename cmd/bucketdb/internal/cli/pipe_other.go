//go:build !linux

package cli

import (
	"context"
	"io"
)

// UntilClosed cannot see a closed pipe on this system: the next write fails instead.
func UntilClosed(parent context.Context, _ io.Writer) (context.Context, context.CancelFunc) {
	return context.WithCancel(parent)
}
