package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
)

// plan is what the host asks of a guest.
type plan struct {
	Kernel   string   // the series
	Modules  []string // files in /modules, in the order of loading
	Tests    []test
	Parallel int
	Deadline time.Duration // of each test
}

// result is what a guest reports of one test, as a line on its second serial port.
type result struct {
	Index int    // in plan.Tests
	Log   string // the file with the test's output
	Error string // how its process failed
	Took  time.Duration
}

func readPlan() (p plan, err error) {
	encoded, err := os.ReadFile(planFile)
	if err == nil {
		err = json.Unmarshal(encoded, &p)
	}
	return p, err
}

// runPlan runs the tests in a guest.
func runPlan() error {
	p, err := readPlan()
	if err != nil {
		return err
	}
	port, err := os.OpenFile("/dev/ttyS1", os.O_WRONLY|unix.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	return errors.Join(p.runAll(port, p.runTest), port.Close()) // Close waits until all is sent
}

// runAll sends the result of each test as it ends.
func (p plan) runAll(results io.Writer, run func(index int) (result, error)) error {
	var sending sync.Mutex
	var group errgroup.Group
	group.SetLimit(p.Parallel)
	for i := range p.Tests {
		group.Go(func() error {
			res, err := run(i)
			if err != nil {
				return err
			}
			sending.Lock()
			defer sending.Unlock()
			return json.NewEncoder(results).Encode(res)
		})
	}
	return group.Wait()
}

func (p plan) runTest(index int) (result, error) {
	t, start := p.Tests[index], time.Now()
	// Among the kernel's messages, this shows which tests ran at a fault.
	if err := os.WriteFile("/dev/kmsg", fmt.Appendf(nil, "<4>starting %s\n", t), 0); err != nil {
		return result{}, err
	}
	// The test's own timeout comes first, because it prints the stacks.
	ctx, cancel := context.WithTimeoutCause(context.Background(), p.Deadline+20*time.Second, fmt.Errorf("it did not end within %s", p.Deadline))
	defer cancel()
	defer time.AfterFunc(p.Deadline*9/10, logBlockedTasks).Stop()
	if address := p.nodeAddress(index); address != "" {
		t.Env = append(t.Env, "BUCKETDB_TEST_NODE=http://"+address)
	}
	out, err := isolate.Test{Binary: filepath.Join(guestPrograms, t.binary()), Dir: filepath.Join(guestSource, t.Package),
		Name: t.Name, Subtests: t.Subtests, Env: t.Env, Args: []string{"-test.v", fmt.Sprint("-test.timeout=", p.Deadline)}}.Run(ctx)
	res := result{Index: index, Log: fmt.Sprintf("%s.%d.log", t.Name, index), Took: time.Since(start)}
	if err != nil {
		res.Error = err.Error()
	}
	return res, os.WriteFile(filepath.Join(guestLogs, res.Log), out, 0o644)
}

// logBlockedTasks has the kernel print the stacks of tasks in uninterruptible sleep on the console.
func logBlockedTasks() {
	if err := errors.Join(os.WriteFile("/proc/sys/kernel/printk", []byte("7"), 0), os.WriteFile("/proc/sysrq-trigger", []byte("w"), 0)); err != nil {
		fmt.Println("list the blocked tasks:", err)
	}
}
