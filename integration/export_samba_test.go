package integration

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// samba is a gateway with the mount and the share of docs/use/nfs-smb.md.
type samba struct {
	*harness.Mount
	config, port string
}

// startSamba serves the bucket "box" on loopback, to the user nobody.
func startSamba(t *testing.T, n *harness.Node) *samba {
	t.Helper()
	dir, m := t.TempDir(), mountToKill(t, harness.StartMount, n, "box", filepath.Join(t.TempDir(), "mnt"), gatewayOptions(t))
	address, err := harness.FreeAddress()
	check(t, err)
	s := &samba{Mount: m, config: filepath.Join(dir, "smb.conf")}
	_, s.port, err = net.SplitHostPort(address)
	check(t, err)
	// Only in the first version of the protocol can smbclient take a lock.
	config := "[global]\ninterfaces = 127.0.0.1\nbind interfaces only = yes\nsmb ports = " + s.port + "\nserver min protocol = NT1\n" +
		"load printers = no\ndisable spoolss = yes\nlog file = " + dir + "/log\n"
	for _, name := range []string{"private dir", "lock directory", "state directory", "cache directory", "pid directory", "ncalrpc dir"} {
		config += name + " = " + dir + "\n"
	}
	check(t, os.WriteFile(s.config, []byte(config+strings.ReplaceAll(recipe(t, "ini smb.conf"), "/srv/shared", m.Dir)), 0o600))
	sh(t, dir, `chmod 755 .. . "$1/.."; chmod 777 "$1"; printf 'secret\nsecret\n' | smbpasswd -c smb.conf -s -a nobody`, m.Dir)
	cmd := exec.Command("smbd", "--foreground", "--no-process-group", "--debug-stdout", "--configfile", s.config)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = t.Output(), t.Output(), &syscall.SysProcAttr{Setpgid: true}
	_, err = cmd.StdinPipe() // smbd ends with it, even if this process crashes
	check(t, errors.Join(err, cmd.Start()))
	t.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); _ = cmd.Wait() })
	check(t, harness.Poll(t.Context(), time.Minute, func() error { _, err := s.try(t, "ls"); return err }))
	return s
}

func (s *samba) client(t *testing.T, args ...string) *exec.Cmd {
	line := []string{"60", "stdbuf", "-i0", "-oL", "smbclient", "//127.0.0.1/shared", "--port", s.port, "--configfile", s.config, "--user", "nobody%secret"}
	return exec.CommandContext(t.Context(), "timeout", append(line, args...)...)
}

// try runs commands of smbclient, whose exit code is only that of the last.
func (s *samba) try(t *testing.T, commands string) (string, error) {
	out, err := s.client(t, "--command", commands).CombinedOutput()
	if err != nil || strings.Contains(string(out), "NT_STATUS_") {
		return "", errors.Join(fmt.Errorf("%s: %s", commands, tail(string(out), 2<<10)), err)
	}
	return string(out), nil
}

func (s *samba) run(t *testing.T, commands string) string {
	t.Helper()
	out, err := s.try(t, commands)
	check(t, err)
	return out
}

// lock holds an exclusive lock on the first byte of a file, until its client ends.
func (s *samba) lock(t *testing.T, name string) (end func()) {
	t.Helper()
	cmd := s.client(t, "--max-protocol", "NT1", "--option", "client min protocol = NT1")
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	end = func() { in.Close(); _ = cmd.Wait() }
	lines := bufio.NewScanner(out)
	ask := func(command string) (said string) {
		_, err := io.WriteString(in, command+"\npwd\n") // which marks the end of its output
		for check(t, err); lines.Scan() && !strings.Contains(lines.Text(), "Current directory"); {
			said += lines.Text()
		}
		return said
	}
	opened := ask("posix") + ask("open "+name)
	_, fnum, _ := strings.Cut(opened, "fnum ")
	if said := ask("lock " + fnum + " w 0 1"); said != "" {
		t.Fatal(opened + said)
	}
	return end
}

// TestEcosystemSamba uses two gateways of one bucket.
func TestEcosystemSamba(t *testing.T) {
	need.Root(t)
	need.Command(t, "smbd", "smbpasswd", "smbclient", "stdbuf")
	n, direct := mounted(t)
	a, b, local := startSamba(t, n), startSamba(t, n), t.TempDir()
	put := func(s *samba, name, data string) error {
		check(t, os.WriteFile(local+"/put", []byte(data), 0o600))
		_, err := s.try(t, "put "+local+"/put "+name)
		return err
	}
	expect := func(s *samba, name, want string) {
		t.Helper()
		s.run(t, "get "+name+" "+local+"/got")
		if got, err := os.ReadFile(local + "/got"); err != nil || string(got) != want {
			t.Errorf("%s has %d bytes, %.10q, want %d, %.10q: %v", name, len(got), got, len(want), want, err)
		}
	}

	for i, data := range []string{"one", "two", string(testrand.Bytes(1, 20<<20)), "short"} {
		from, to := []*samba{a, b}[i/2], []*samba{b, a}[i/2]
		check(t, put(from, "file", data))
		expect(to, "file", data)
	}
	a.run(t, "mkdir dir; rename file dir/moved; setmode dir/moved +h")
	if info := b.run(t, "allinfo dir/moved"); !strings.Contains(info, "attributes: HA") {
		t.Errorf("the other gateway shows:\n%s", info)
	}

	files := need.Size(100, 1100)
	sh(t, direct.Dir, `mkdir -m 777 many; seq -f many/file-%g "$1" | xargs -P 8 -n 100 touch`, fmt.Sprint(files))
	if listed := strings.Count(a.run(t, "ls many/*"), "file-"); listed != files {
		t.Errorf("%d of %d files are listed", listed, files)
	}
	b.run(t, "del many/*; rmdir many")

	check(t, put(a, "locked", "data"))
	unlock := a.lock(t, "locked")
	if _, err := b.try(t, "get locked "+local+"/got"); err == nil || !strings.Contains(err.Error(), "NT_STATUS_FILE_LOCK_CONFLICT") {
		t.Errorf("a read of what the other gateway has locked: %v", err)
	}
	f, err := os.OpenFile(direct.Dir+"/locked", os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	lock := func() error {
		return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	}
	if err := lock(); !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("a mount's lock of the same: %v", err)
	}
	unlock()
	check(t, harness.Poll(t.Context(), time.Minute, lock))
	if _, err := a.try(t, "get locked "+local+"/got"); err == nil || !strings.Contains(err.Error(), "NT_STATUS_FILE_LOCK_CONFLICT") {
		t.Errorf("a read of what a mount has locked: %v", err)
	}
	check(t, f.Close())

	check(t, put(a, "last", "closed"))
	check(t, errors.Join(a.Kill(), harness.Detach(a.Dir), os.Chmod(a.Dir, 0o777)))
	expect(b, "last", "closed")
	if err := put(a, "stray", "data"); err == nil {
		t.Error("a gateway without its mount has taken a file")
	}

	cli(t, n, "bucket", "quota", "box", "--bytes", "1M")
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		if err := put(b, "large", strings.Repeat("x", 4<<20)); err == nil || !strings.Contains(err.Error(), "NT_STATUS_DISK_FULL") {
			return fmt.Errorf("a file beyond the quota: %v", err)
		}
		return nil
	}))
}
