package meta

import (
	"errors"
	"os"
)

// detachPages is never reached, because a database cannot be locked, and so not opened, on Windows.
func detachPages(_, _ []byte, _ *os.File, _ int64) error { return errors.ErrUnsupported }
