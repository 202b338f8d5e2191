// Package keeper keeps a mount's FUSE connection open while the process that serves it is upgraded or
// restarted, on Linux. DESIGN.md has the states, crash points and invariants.
package keeper

import "fmt"

// ExitError is the exit status of a process whose error has been reported already.
type ExitError int

func (e ExitError) Error() string { return fmt.Sprint("the mount has exited with status ", int(e)) }
