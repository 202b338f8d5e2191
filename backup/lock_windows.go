package backup

import "context"

// lockForReading takes no lock, because Forget does not run on Windows.
func (d *Dir) lockForReading(context.Context) (unlock func(), err error) { return func() {}, nil }
