package fs_test

import (
	"bytes"
	"os/exec"
	"runtime/debug"
	"sync"
)

var startingChild sync.Mutex

// startChild starts a program while no garbage collection can begin. The child flushes the test's open
// files, and the thread that has forked it may have to wait for that. A collection would wait for that
// thread, with the mount's handlers stopped.
func startChild(cmd *exec.Cmd) error {
	startingChild.Lock()
	defer startingChild.Unlock()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	return cmd.Start()
}

func runChild(cmd *exec.Cmd) error {
	if err := startChild(cmd); err != nil {
		return err
	}
	return cmd.Wait()
}

// childOutput is CombinedOutput with startChild.
func childOutput(cmd *exec.Cmd) ([]byte, error) {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := runChild(cmd)
	return out.Bytes(), err
}
