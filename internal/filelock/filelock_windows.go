package filelock

import "errors"

// Take returns errors.ErrUnsupported, because Windows cannot lock a directory.
func Take(string, int) (*File, error) { return nil, errors.ErrUnsupported }
