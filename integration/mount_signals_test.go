package integration

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

func TestMountOutlivesItsTerminalAndItsLog(t *testing.T) {
	need.FUSE(t)
	n := startNode(t)
	for _, flag := range []string{"--no-keeper=false", "--no-keeper"} {
		bucket, dir := ownBucket(t, n), t.TempDir()
		cmd := shell(t.Context(), "/", `exec "$@" 2>&1`, bin(t), "mount", bucket, dir, "--endpoint", n.URL(), flag)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		log, err := cmd.StdoutPipe()
		check(t, errors.Join(err, cmd.Start()))
		t.Cleanup(func() { check(t, harness.Detach(dir)) })
		for lines := bufio.NewScanner(log); !strings.Contains(lines.Text(), "msg=mounted"); {
			if !lines.Scan() {
				t.Fatal("the mount has not started")
			}
		}
		f := openUntilEnd(t, dir+"/f", os.O_CREATE|os.O_WRONLY)
		writeText(t, f, "one ")
		check(t, errors.Join(log.Close(), syscall.Kill(-cmd.Process.Pid, syscall.SIGHUP), syscall.Kill(-cmd.Process.Pid, syscall.SIGINT)))
		writeText(t, f, "two")
		check(t, errors.Join(f.Close(), cmd.Wait()))
		if got := cli(t, n, "cat", bucket+"/f"); got != "one two" || harness.Mounted(dir) {
			t.Errorf("%s: the file has %q, and the mount is left: %t", flag, got, harness.Mounted(dir))
		}
	}
}

func TestTerminatedMountWaitsOutAnOutage(t *testing.T) {
	for mode, flags := range map[string][]string{"default": nil, "writeback": {"--writeback"}} {
		t.Run(mode, func(t *testing.T) {
			m, i := mountIntercepted(t, flags...)
			soon(t, "a short timeout", func() bool { return m.tryUpgrade("--op-timeout=2s") == nil })
			var f *os.File
			soon(t, "the first write", func() bool {
				_, err := m.run("cd %s; mkdir -p d; for i in $(seq 9); do echo >d/$i; done", m.Dir)
				if f.Close(); err == nil {
					f, err = os.Create(m.Dir + "/d/precious")
				}
				return err == nil && errorOf(f.WriteString("first ")) == nil
			})
			i.isDown.Store(true)
			writeText(t, f, "second")
			_ = f.Close() // it succeeds if the content is queued

			worker := m.Worker()
			check(t, syscall.Kill(m.Pid(), syscall.SIGTERM))
			soon(t, "the file's name", func() bool {
				return strings.Contains(m.Log(math.MaxInt), `second signal" component=fs path=`+f.Name())
			})
			// An unmount that gives up takes one timeout for each of its two flushes.
			began := time.Now()
			soon(t, "those timeouts", func() bool { return syscall.Kill(worker, 0) != nil || time.Since(began) > 5*time.Second })
			i.isDown.Store(false)
			check(t, m.Wait())
			wantObjectBytes(t, i.admin, "box", "d/precious", []byte("first second"))
		})
	}
}

func TestSignalToTheWorkerAloneReplacesIt(t *testing.T) {
	n, m := mounted(t)
	f, worker := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_WRONLY), m.Worker()
	writeText(t, f, "before ")
	check(t, errors.Join(syscall.Kill(worker, syscall.SIGTERM), syscall.Kill(worker, syscall.SIGINT)))
	soon(t, "the worker's end", func() bool { return syscall.Kill(worker, 0) != nil })
	writeText(t, f, "after")
	check(t, f.Close())
	wantWords(t, m.Log(math.MaxInt), "signal its keeper")
	if got := cli(t, n, "cat", "box/f"); got != "before after" || !harness.Mounted(m.Dir) {
		t.Errorf("the file has %q, and the mount is left: %t", got, harness.Mounted(m.Dir))
	}
}

func TestMountOutlastsAMissingCredentialsFile(t *testing.T) {
	n, file := startNode(t, "-partitions", "1", "-require-auth"), t.TempDir()+"/key"
	n.Root = rootOf(t, n)
	check(t, os.WriteFile(file, []byte(n.Root.Text()), 0o600))
	m := mount(t, n, ownBucket(t, n), "--credentials-file", file, "--max-restarts=1")
	worker := m.Worker()
	check(t, errors.Join(os.Rename(file, file+".away"), syscall.Kill(worker, syscall.SIGTERM)))
	soon(t, "the candidate's failure", func() bool { return strings.Contains(m.Log(math.MaxInt), "was not replaced") })
	check(t, os.Mkdir(m.Dir+"/after a signal", 0o755))

	check(t, syscall.Kill(worker, syscall.SIGKILL))
	soon(t, "the successor's failure", func() bool { return strings.Contains(m.Log(math.MaxInt), "programs wait until") })
	check(t, os.Rename(file+".away", file))
	check(t, os.Mkdir(m.Dir+"/after a crash", 0o755))
}

func TestMountPrintsItsGoroutinesAtSIGQUITAndGoesOn(t *testing.T) {
	n := startNode(t, "-partitions", "1")
	for _, flag := range []string{"--no-keeper=false", "--no-keeper"} {
		bucket := ownBucket(t, n)
		m := mount(t, n, bucket, flag)
		f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_WRONLY)
		writeText(t, f, "text")
		for i, pid := range []int{m.Worker(), m.Pid()} {
			check(t, syscall.Kill(pid, syscall.SIGQUIT))
			soon(t, "the goroutines", func() bool { return strings.Count(m.Log(math.MaxInt), "main.main()") > i })
		}
		if check(t, f.Close()); cli(t, n, "cat", bucket+"/f") != "text" {
			t.Errorf("%s: the file is not stored", flag)
		}
	}
}

func TestPipedCredentialsServeEveryWorker(t *testing.T) {
	n, pipe := startNode(t, "-partitions", "1", "-require-auth"), t.TempDir()+"/pipe"
	n.Root = rootOf(t, n)
	check(t, syscall.Mkfifo(pipe, 0o600))
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(pipe, []byte(n.Root.Text()), 0) }()
	m := keep(t, mount(t, n, ownBucket(t, n), "--credentials-file", pipe))
	check(t, errors.Join(<-written, os.Rename(pipe, pipe+"2")))
	m.upgrade()
	m.crash()
	check(t, os.WriteFile(m.Dir+"/f", []byte("text"), 0o644))
	wantFailure(t, "an upgrade with a pipe", m.tryUpgrade(fmt.Sprint("--credentials-file ", pipe, "2")), "is a pipe")
}
