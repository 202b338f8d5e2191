package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// Addresses in qemu's user-mode network.
const (
	guestAddress = "10.0.2.15/24"
	nodeAddress  = "10.0.2.100:9080"
)

// machine is what a guest is made of.
type machine struct {
	options
	kernel, version string // as from fetchKernel
	packages        string // as from fetchPackages
	scratch, logs   string // directories
	node            string // the address of the host's node
}

// testKernel boots a guest that carries out a plan, and prints the results as they arrive.
func testKernel(ctx context.Context, o options, p plan) (err error) {
	m := machine{options: o, logs: outputDir + "/" + p.Kernel}
	if m.kernel, m.version, err = fetchKernel(ctx, p.Kernel); err != nil {
		return err
	}
	if m.packages, err = fetchPackages(ctx); err != nil {
		return err
	}
	if m.scratch, err = os.MkdirTemp("", "bucketdb-guest-"); err != nil {
		return err
	}
	defer os.RemoveAll(m.scratch)
	if err := errors.Join(os.RemoveAll(m.logs), os.MkdirAll(m.logs, 0o755), m.writeInitramfs(ctx, m.scratch+"/root", p),
		run(ctx, "/sbin/mkfs.ext4", "-q", "-N", "400000", "-J", "size=16", "-E", "lazy_itable_init=0,nodiscard", m.scratch+"/disk", "20G")); err != nil {
		return err
	}
	node, err := harness.NewNode(programsDir+"/bucketdb", m.scratch, "-partitions", "4")
	if err != nil {
		return err
	}
	if err := node.Start(ctx); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, node.Kill(), os.WriteFile(m.logs+"/node.log", []byte(node.Log(1<<20)), 0o644))
	}()
	m.node = node.API
	fmt.Printf("Linux %s: %d tests, with their logs in %s\n", m.version, len(p.Tests), m.logs)
	return m.run(ctx, p)
}

func (m machine) run(ctx context.Context, p plan) error {
	runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	defer runtime.UnlockOSThread()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	args, err := m.arguments()
	if err != nil {
		return err
	}
	qemu := exec.CommandContext(ctx, "qemu-system-x86_64", args...)
	qemu.Stderr, qemu.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	results, err := qemu.StdoutPipe()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := qemu.Start(); err != nil {
		return err
	}
	silence := p.Deadline + 2*time.Minute // the guest itself ends a test at its deadline
	watchdog := time.AfterFunc(silence, func() { cancel(fmt.Errorf("the guest hangs: it has reported nothing for %s", silence)) })
	defer watchdog.Stop()
	report := report{out: os.Stdout, logs: m.logs, tests: p.Tests, verbose: m.verbose}
	if err := report.follow(results, func() { watchdog.Reset(silence) }); err != nil {
		cancel(err)
	}
	if err = qemu.Wait(); ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if err != nil {
		err = fmt.Errorf("qemu: %w", err)
	}
	fmt.Printf("Linux %s: %d of %d tests passed in %s; qemu took %s of CPU time\n", m.version, report.passed, len(p.Tests),
		time.Since(start).Round(time.Second), (qemu.ProcessState.UserTime() + qemu.ProcessState.SystemTime()).Round(time.Second))
	return errors.Join(err, report.verdict())
}

func (m machine) arguments() ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// A busy host stops the guest at any time, which the kernel must not take for a lockup.
	boot := "console=ttyS0 loglevel=5 panic=-1 nowatchdog rcupdate.rcu_cpu_stall_suppress=1 no_timer_check " +
		"mitigations=off cryptomgr.notests init_on_alloc=0 nokaslr"
	args := []string{"-accel", "kvm", "-cpu", "host"}
	if !m.kvm {
		// qemu can reuse the code that it has translated only if programs keep their addresses.
		args, boot = []string{"-accel", "tcg", "-cpu", "Westmere"}, boot+fmt.Sprintf(" norandmaps tsc=reliable tsc_early_khz=%d", hostKHz())
	}
	escape := strings.NewReplacer(",", ",,").Replace
	for tag, dir := range map[string]string{"usr": "/usr", "kernel": m.kernel + "/usr", "packages": m.packages + "/usr", "source": ".", "programs": programsDir, "logs": m.logs} {
		share := fmt.Sprintf("local,path=%s,mount_tag=%s,security_model=none,multidevs=remap", escape(dir), tag)
		if tag != "logs" {
			share += ",readonly=on"
		}
		args = append(args, "-virtfs", share)
	}
	return append(args, "-smp", strconv.Itoa(m.cpus), "-m", "3G", "-nodefaults", "-display", "none", "-no-reboot",
		"-kernel", m.kernel+"/boot/vmlinuz-"+m.version, "-initrd", m.scratch+"/root.cpio", "-append", boot,
		"-serial", "file:"+m.logs+"/"+consoleLog, "-serial", "stdio",
		"-drive", "format=raw,if=virtio,cache=unsafe,file="+escape(m.scratch)+"/disk",
		"-netdev", fmt.Sprintf("user,id=net,restrict=on,ipv6=off,guestfwd=tcp:%s-cmd:'%s' %s %s", nodeAddress, escape(self), roleRelay, m.node),
		"-device", "virtio-net-pci,netdev=net,romfile="), nil
}

// hostKHz measures the host's time stamp counter, which an emulated guest reads. The guest's own
// calibration fails on a busy host.
func hostKHz() int64 {
	// sample returns the reading, of many, that was interrupted least.
	sample := func() (at time.Time, ticks int64) {
		best := time.Hour
		for range 100 {
			before, counter := time.Now(), readTSC()
			if took := time.Since(before); took < best {
				best, at, ticks = took, before, counter
			}
		}
		return at, ticks
	}
	start, first := sample()
	time.Sleep(100 * time.Millisecond)
	end, last := sample()
	return (last - first) * 1000 / end.Sub(start).Microseconds()
}

// relay joins one connection of the guest, which qemu passes as standard input and output, to the node.
func relay(address string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	// Standard error is that connection too, so an error only ends it.
	go func() {
		_, _ = io.Copy(conn, os.Stdin)
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(os.Stdout, conn)
	return nil
}
