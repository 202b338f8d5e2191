// Package child starts programs from a test whose own process serves a mount.
package child

import (
	"bytes"
	"os/exec"
	"runtime/debug"
	"sync"
)

var starting sync.Mutex

// Start starts a program while no garbage collection can begin. The child flushes the test's open
// files, and the thread that has forked it may have to wait for that. A collection would wait for that
// thread, with the mount's handlers stopped.
func Start(cmd *exec.Cmd) error {
	starting.Lock()
	defer starting.Unlock()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	return cmd.Start()
}

// Run is exec.Cmd.Run with Start.
func Run(cmd *exec.Cmd) error {
	if err := Start(cmd); err != nil {
		return err
	}
	return cmd.Wait()
}

// Output is CombinedOutput with Start.
func Output(cmd *exec.Cmd) ([]byte, error) {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := Run(cmd)
	return out.Bytes(), err
}
