package integration

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func readWriteMany(options ...string) *csi.VolumeCapability {
	return &csi.VolumeCapability{
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{MountFlags: options}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER},
	}
}

func (m *csiMachine) create(name string, size int64, parameters map[string]string) error {
	_, err := m.CreateVolume(m.t.Context(), &csi.CreateVolumeRequest{Name: name, Secrets: m.secrets, Parameters: parameters,
		CapacityRange: &csi.CapacityRange{RequiredBytes: size}, VolumeCapabilities: []*csi.VolumeCapability{readWriteMany()}})
	return err
}

func (m *csiMachine) expand(id string, size int64) (int64, error) {
	r, err := m.ControllerExpandVolume(m.t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: id, Secrets: m.secrets,
		CapacityRange: &csi.CapacityRange{RequiredBytes: size}})
	return r.GetCapacityBytes(), err
}

func (m *csiMachine) delete(id string) error {
	_, err := m.DeleteVolume(m.t.Context(), &csi.DeleteVolumeRequest{VolumeId: id, Secrets: m.secrets})
	return err
}

// path is a pod's target path, or a file below it.
func (m *csiMachine) path(name string) string { return filepath.Join(m.dir, "pods", name) }

func (m *csiMachine) request(id, pod string, options ...string) *csi.NodePublishVolumeRequest {
	return &csi.NodePublishVolumeRequest{VolumeId: id, TargetPath: m.path(pod), Secrets: m.secrets, VolumeCapability: readWriteMany(options...)}
}

func (m *csiMachine) publish(r *csi.NodePublishVolumeRequest) error {
	_, err := m.NodePublishVolume(m.t.Context(), r)
	return err
}

// unpublish retries while the mount is busy, as the kubelet does. Until it calls exec, a child of
// another test has a copy of each descriptor that was open here.
func (m *csiMachine) unpublish(id, pod string) (err error) {
	eventually(m.t, "the mount to be unused", func() bool {
		err = m.unpublishOnce(id, pod)
		return err == nil || !strings.Contains(err.Error(), "busy")
	})
	return err
}

func (m *csiMachine) unpublishOnce(id, pod string) error {
	_, err := m.NodeUnpublishVolume(m.t.Context(), &csi.NodeUnpublishVolumeRequest{VolumeId: id, TargetPath: m.path(pod)})
	if _, statErr := os.Lstat(m.path(pod)); err == nil && !errors.Is(statErr, os.ErrNotExist) {
		m.t.Errorf("the target path of %s is left: %v", pod, statErr)
	}
	return err
}

func (m *csiMachine) bytes(id, pod string) (*csi.VolumeUsage, error) {
	r, err := m.NodeGetVolumeStats(m.t.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: id, VolumePath: m.path(pod)})
	if err != nil {
		return nil, err
	}
	return r.Usage[0], nil
}

func (m *csiMachine) wantFile(name string, want []byte) {
	m.t.Helper()
	if got, err := os.ReadFile(m.path(name)); err != nil || !bytes.Equal(got, want) {
		m.t.Errorf("%s has %d bytes, which are not the %d written: %v", name, len(got), len(want), err)
	}
}

// mountProcess finds the keeper of a pod's mount, in the mounter's group.
func (m *csiMachine) mountProcess(pod string) (pid int, commandLine string) {
	return m.processOf(pod, false)
}

func (m *csiMachine) processOf(pod string, worker bool) (pid int, commandLine string) {
	m.t.Helper()
	entries, err := os.ReadDir("/proc")
	check(m.t, err)
	for _, e := range entries {
		pid, _ := strconv.Atoi(e.Name())
		if group, _ := syscall.Getpgid(pid); group != m.mounter.cmd.Process.Pid {
			continue
		}
		if line, _ := os.ReadFile("/proc/" + e.Name() + "/cmdline"); bytes.HasSuffix(line, []byte(m.path(pod)+"\x00")) && bytes.Contains(line, []byte("--worker=")) == worker {
			return pid, string(line)
		}
	}
	m.t.Fatalf("no process serves %s", pod)
	return 0, ""
}

func (m *csiMachine) awaitDead(pod string) {
	m.t.Helper()
	eventually(m.t, "the mount to die", func() bool { return unix.Statfs(m.path(pod), new(unix.Statfs_t)) == unix.ENOTCONN })
}

func wantStatus(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if status.Code(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, code, text)
	}
}

func TestCSIDynamicVolume(t *testing.T) {
	t.Parallel()
	need.Command(t, "setpriv")
	m := newCSIMachine(t)
	m.start(m.node.URL())
	// A controller died after the first step.
	_, err := m.admin.MakeBucket(t.Context(), api.NewBucket{Name: "pvc-1", Owner: "csi:pvc-1", Compression: "zstd"})
	check(t, err)
	zstd := map[string]string{"compression": "zstd", "csi.storage.k8s.io/pvc/name": "data"}
	check(t, m.create("pvc-1", 2<<20, zstd))
	wantStatus(t, m.create("pvc-1", 2<<20, nil), codes.AlreadyExists, "other parameters")
	wantStatus(t, m.create("pvc-2", 2<<20, map[string]string{"endpoint": "x"}), codes.InvalidArgument, `"endpoint"`)
	wantStatus(t, m.create("pvc-2", 2<<20, map[string]string{"storage": "rs:4+2"}), codes.InvalidArgument, "nodes")

	check(t, m.publish(m.request("pvc-1", "a", "noatime,noexec", "cache_ttl=0")))
	check(t, m.publish(m.request("pvc-1", "with space")))
	data := testrand.Bytes(1, 3<<20)
	check(t, os.WriteFile(m.path("a/small"), data[:1<<20], 0o644))
	m.wantFile("with space/small", data[:1<<20])
	sh(t, m.path("a"), `grep "$PWD .*nosuid,nodev,noexec" /proc/mounts
setpriv --reuid 1000 --regid 1000 --clear-groups sh -c 'mkdir -p d/e; ln -s x d/link; mkfifo d/fifo; ln d/fifo d/e/same'`)
	if err := os.WriteFile(m.path("a/large"), data, 0o644); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("a write beyond the capacity: %v", err)
	}
	for _, size := range []int64{64 << 20, 4 << 20} { // it never shrinks
		if got, err := m.expand("pvc-1", size); err != nil || got != 64<<20 {
			t.Errorf("expanding to %d gives %d: %v", size, got, err)
		}
	}
	eventually(t, "the new capacity to apply", func() bool { return os.WriteFile(m.path("a/large"), data, 0o644) == nil })
	eventually(t, "the statistics to follow", func() bool {
		u, err := m.bytes("pvc-1", "a")
		check(t, err)
		return u.Total == 64<<20 && u.Used >= 4<<20 && u.Available == u.Total-u.Used
	})

	if _, line := m.mountProcess("a"); strings.Contains(line, strings.TrimSpace(m.secrets["secret_key"])) {
		t.Errorf("a command line has the secret: %q", line)
	}
	if info, err := os.Stat(m.mounter.socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the socket is %v: %v", info, err)
	}

	_, err = m.admin.SetVersioning(t.Context(), "pvc-1", true)
	check(t, err)
	check(t, os.WriteFile(m.path("a/small"), []byte("another version"), 0o644))
	check(t, m.unpublish("pvc-1", "a"))
	check(t, m.unpublish("pvc-1", "with space"))
	check(t, m.delete("pvc-1"))
	if left, err := m.admin.Buckets(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("buckets are left: %v, %v", left, err)
	}
}

func TestCSIStaticVolume(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	ctx := t.Context()
	for name, owner := range map[string]string{"photos": "", "copied": "csi:pvc-1"} {
		_, err := m.admin.CreateBucket(ctx, name, owner)
		check(t, err)
		wantStatus(t, m.create(name, 1<<20, nil), codes.AlreadyExists, "not created for this volume")
		wantStatus(t, m.delete(name), codes.FailedPrecondition, "did not create")
	}
	check(t, m.create("pvc-1", 1<<20, nil))
	wantStatus(t, m.delete("pvc-1/dir"), codes.FailedPrecondition, "did not create")
	check(t, m.delete("no..bucket"))
	_, err := m.expand("photos", 1)
	check(t, err)
	_, err = m.admin.Put(ctx, "photos", "2020/cat", strings.NewReader("meow"), api.PutOptions{}) // it got no quota
	check(t, err)

	check(t, m.admin.AddUser(ctx, "ana"))
	ana, err := m.admin.AddKey(ctx, "ana", "")
	check(t, err)
	r := m.request("photos/2020", "a", "rw")
	r.Readonly, r.Secrets = true, nil
	wantStatus(t, m.publish(r), codes.Unauthenticated, "Secret")
	r.Secrets = map[string]string{"access_key": ana.AccessKey}
	wantStatus(t, m.publish(r), codes.InvalidArgument, "secret_key")
	r.Secrets["secret_key"] = ana.SecretKey
	wantStatus(t, m.publish(r), codes.PermissionDenied, "role")
	check(t, m.admin.Grant(ctx, "ana", api.Grant{Bucket: "photos", Role: "write"}))
	check(t, m.publish(r))
	check(t, m.publish(r))
	m.wantFile("a/cat", []byte("meow"))
	if err := os.WriteFile(m.path("a/dog"), nil, 0o644); !errors.Is(err, syscall.EROFS) {
		t.Errorf("a write to a read-only volume: %v", err)
	}
	r.VolumeCapability = m.request("photos/2020", "a", "noatime").VolumeCapability // as after kubectl patch pv
	check(t, m.publish(r))
	r.Readonly = false
	wantStatus(t, m.publish(r), codes.AlreadyExists, "other options")
	wantStatus(t, m.publish(m.request("photos", "a")), codes.AlreadyExists, "something else")
	wantStatus(t, m.unpublish("photos", "a"), codes.FailedPrecondition, "not the volume")
	check(t, m.unpublish("photos/2020", "a"))

	for _, id := range []string{"nothing", "photos/1999", "photos/2020/cat", "photos/../pvc-1"} {
		wantStatus(t, m.publish(m.request(id, "b")), codes.NotFound, id[strings.LastIndex(id, "/")+1:])
	}
	wantStatus(t, m.publish(m.request("photos", "b", "ro,cache-dir="+m.dir)), codes.InvalidArgument, "not allowed")
	wantStatus(t, m.publish(m.request("photos", "b", "memory=1M")), codes.InvalidArgument, "at least 128MiB")
	wantStatus(t, m.publish(m.request("photos", "b", "writeback", "sync")), codes.Internal, "cannot be combined")
	check(t, m.unpublish("photos", "b"))
}

func TestCSIMountsOutliveTheDriver(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	check(t, m.publish(m.request("pvc-1", "a")))
	data := testrand.Bytes(1, 3<<20)
	f, err := os.Create(m.path("a/f"))
	check(t, err)
	defer f.Close()
	write := func(part int) {
		t.Helper()
		_, err := f.Write(data[part<<20:][:1<<20])
		check(t, err)
	}
	write(0)
	m.driver.kill()
	write(1)
	m.driver.start()
	m.connect()
	check(t, m.publish(m.request("pvc-1", "a")))
	if u, err := m.bytes("pvc-1", "a"); err != nil || u.Total != 1<<30 {
		t.Errorf("the new driver reports %v: %v", u, err)
	}
	wantStatus(t, m.unpublishOnce("pvc-1", "a"), codes.Internal, "busy")
	write(2)
	check(t, f.Close())
	check(t, m.unpublish("pvc-1", "a"))
	check(t, m.publish(m.request("pvc-1", "b")))
	m.wantFile("b/f", data)
}

func TestCSIMountTakesUpAChangedSecret(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	check(t, m.admin.AddUser(t.Context(), "app"))
	check(t, m.admin.Grant(t.Context(), "app", api.Grant{Bucket: "pvc-1", Role: "write"}))
	var key api.Credentials
	for _, name := range []string{"a/first", "a/second"} {
		var err error
		key, err = m.admin.AddKey(t.Context(), "app", key.AccessKey)
		check(t, err)
		for _, secret := range []string{key.SecretKey, "a-mistake-must-not-replace-the-key"} {
			m.secrets = map[string]string{"access_key": key.AccessKey, "secret_key": secret}
			check(t, m.publish(m.request("pvc-1", "a")))
		}
		check(t, os.WriteFile(m.path(name), []byte(name), 0o644))
	}
	check(t, m.unpublish("pvc-1", "a"))
}

func TestCSIReplacesDeadMounts(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	check(t, m.publish(m.request("pvc-1", "b")))
	a := m.request("pvc-1", "a", "overwrite-delay=30m")
	check(t, m.publish(a))
	check(t, os.WriteFile(m.path("a/f"), []byte("old"), 0o644))

	// The keeper of one mount is killed.
	pid, _ := m.mountProcess("a")
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	m.awaitDead("a")
	_, err := m.bytes("pvc-1", "a")
	wantStatus(t, err, codes.Unavailable, "not connected")
	check(t, m.publish(a))

	// A mounter that is stopped stores what is in open files, and leaves no bare directory.
	f, err := os.OpenFile(m.path("a/f"), os.O_WRONLY, 0)
	check(t, err)
	defer f.Close()
	_, err = f.WriteString("new")
	check(t, err)
	check(t, m.mounter.cmd.Process.Signal(syscall.SIGTERM))
	check(t, m.mounter.cmd.Wait())
	m.awaitDead("a")
	m.awaitDead("b")
	wantStatus(t, m.publish(a), codes.Unavailable, "mounter")
	check(t, m.unpublish("pvc-1", "b"))
	if !strings.Contains(m.driver.log(), "may be lost") {
		t.Error("the driver did not warn of the dead mount")
	}
	m.mounter.start()
	check(t, m.publish(a))
	m.wantFile("a/f", []byte("new"))

	m.mounter.kill()
	m.awaitDead("a")
	m.mounter.start()
	check(t, m.publish(a))
	m.wantFile("a/f", []byte("new"))
	check(t, m.unpublish("pvc-1", "a"))
}

func TestCSIUnpublishReportsLostWrites(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	pass := &httputil.ReverseProxy{Rewrite: inspectedTo(m.node.API)}
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/content") {
			refuseAsNode(w)
			return
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(refusing.Close)
	m.start(refusing.URL)
	check(t, m.create("pvc-1", 1<<30, nil))
	_, err := m.admin.Put(t.Context(), "pvc-1", "f", strings.NewReader("old"), api.PutOptions{})
	check(t, err)
	check(t, m.publish(m.request("pvc-1", "a")))

	writeToClosedMapping(t, m.path("a/f"))
	eventually(t, "the mount to give up the changes", func() bool { return strings.Contains(m.mounter.log(), "changes to a closed file were lost") })
	wantStatus(t, m.unpublish("pvc-1", "a"), codes.Internal, "not all of its data is stored")
	if !harness.Mounted(m.path("a")) {
		t.Error("the failed call has unmounted the volume")
	}
	check(t, m.unpublish("pvc-1", "a"))
}
