package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// machine is what a guest is made of.
type machine struct {
	options
	kernel, version string // as from fetchKernel
	packages        string // as from fetchPackages
	scratch, logs   string // directories
	nodes           *nodes
}

// testKernel boots a guest that carries out a plan, and prints the results as they arrive.
func testKernel(ctx context.Context, o options, p plan) (err error) {
	if len(p.Tests) == 0 {
		return errors.New("no selected test runs under this kernel")
	}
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
	if m.nodes, err = newNodes(p, m.scratch, m.logs); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.nodes.close()) }()
	if err := m.nodes.advance(p.Parallel + 1); err != nil {
		return err
	}
	fmt.Printf("Linux %s: %d tests, with their logs in %s\n", m.version, len(p.Tests), m.logs)
	return m.run(ctx, p)
}

func (m machine) run(ctx context.Context, p plan) error {
	runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	defer runtime.UnlockOSThread()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	args, err := m.arguments(p)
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
	ended := func(index int) error {
		watchdog.Reset(silence)
		return errors.Join(m.nodes.advance(1), m.nodes.stop(index))
	}
	if err := report.follow(results, ended); err != nil {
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

func (m machine) arguments(p plan) ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// A busy host stops the guest at any time, which the kernel must not take for a lockup.
	boot := "console=ttyS0 loglevel=5 panic=-1 nowatchdog rcupdate.rcu_cpu_stall_suppress=1 no_timer_check " +
		"mitigations=off cryptomgr.notests init_on_alloc=0 nokaslr"
	args := []string{"-accel", "kvm", "-cpu", "host"}
	if !m.kvm {
		// Vector, AES and CRC instructions are slower to emulate than the code that replaces them. And
		// qemu can reuse the code that it has translated only if programs keep their addresses.
		args, boot = []string{"-accel", "tcg", "-cpu", "qemu64"}, boot+fmt.Sprintf(" norandmaps transparent_hugepage=never tsc=reliable tsc_early_khz=%d", hostKHz())
	}
	escape := strings.NewReplacer(",", ",,").Replace
	for tag, dir := range map[string]string{"usr": "/usr", "kernel": m.kernel + "/usr", "packages": m.packages + "/usr", "source": ".", "programs": programsDir, "logs": m.logs} {
		share := fmt.Sprintf("local,path=%s,mount_tag=%s,security_model=none,multidevs=remap", escape(dir), tag)
		if tag != "logs" {
			share += ",readonly=on"
		}
		args = append(args, "-virtfs", share)
	}
	network := "user,id=net,restrict=on,ipv6=off"
	for i, n := range m.nodes.byTest {
		if n != nil {
			network += fmt.Sprintf(",guestfwd=tcp:%s-cmd:'%s' %s %s", p.nodeAddress(i), escape(self), roleRelay, n.API)
		}
	}
	return append(args, "-smp", strconv.Itoa(m.cpus), "-m", "3G", "-nodefaults", "-global", "virtio-pci.disable-modern=on", "-display", "none", "-no-reboot",
		"-kernel", m.kernel+"/boot/vmlinuz-"+m.version, "-initrd", m.scratch+"/root.cpio", "-append", boot,
		"-serial", "file:"+m.logs+"/"+consoleLog, "-serial", "stdio",
		"-drive", "format=raw,if=virtio,cache=unsafe,file="+escape(m.scratch)+"/disk",
		"-netdev", network, "-device", "virtio-net-pci,netdev=net,romfile="), nil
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
