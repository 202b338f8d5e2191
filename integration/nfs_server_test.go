//go:build guest

package integration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// gateways are mounts of one bucket that the kernel's NFS server exports, by the recipes of docs/use/nfs-smb.md.
// To the server they are unrelated filesystems, as on different machines. It is global, so only one test
// may have it.
type gateways struct {
	t      *testing.T
	node   *harness.Node
	bucket string
	dir    string // has the mounts, and is the root of NFS 4
	mounts map[string]*harness.Mount
}

func startGateways(t *testing.T) *gateways {
	g := &gateways{t: t, node: hostNode(t), bucket: fmt.Sprint("nfs-", os.Getpid()), dir: t.TempDir(), mounts: map[string]*harness.Mount{}}
	cli(t, g.node, "mb", g.bucket)
	exports := g.dir + " 127.0.0.1(ro,fsid=0,no_subtree_check)\n"
	for i, name := range []string{"a", "b", "local"} {
		g.mount(name)
		exports += strings.NewReplacer("/srv/shared", g.mounts[name].Dir, "10.0.0.0/24", "127.0.0.1", "fsid=1", fmt.Sprint("fsid=", i+1)).Replace(recipe(t, "exports"))
	}
	check(t, os.WriteFile("/etc/exports", []byte(exports), 0o644))
	setting, value, _ := strings.Cut(recipe(t, "sysctl"), " = ")
	setting = "/proc/sys/" + strings.ReplaceAll(setting, ".", "/")
	before, err := os.ReadFile(setting)
	check(t, err)
	check(t, os.WriteFile(setting, []byte(value), 0))
	t.Cleanup(func() { check(t, os.WriteFile(setting, before, 0)) })

	sh(t, "/", `chmod 755 "$1" "$1/.."; chmod 777 "$1/a"; modprobe -a nfsd nfsv3 nfsv4; mount -t nfsd nfsd /proc/fs/nfsd
		mkdir -p /run/rpcbind /var/lib/nfs/{rpc_pipefs,nfsdcld,sm,sm.bak}; touch /var/lib/nfs/etab; mount -t rpc_pipefs none /var/lib/nfs/rpc_pipefs`, g.dir)
	for _, d := range [][2]string{{"nfsdcld -F -p /var/lib/nfs/rpc_pipefs"}, {"rpcbind -f", "portmapper"}, {"rpc.statd -F --no-notify", "status"}, {"rpc.mountd -F", "mountd"}} {
		line, service := strings.Fields(d[0]), d[1]
		cmd := exec.CommandContext(t.Context(), line[0], line[1:]...)
		cmd.Stderr = t.Output()
		check(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
		if service != "" {
			check(t, harness.Poll(t.Context(), time.Minute, func() error { return exec.Command("rpcinfo", "-t", "127.0.0.1", service).Run() }))
		}
	}
	t.Cleanup(g.stop)
	g.start()
	return g
}

func (g *gateways) mount(name string) {
	flags := []string{gatewayOptions(g.t), "--versions"}
	if name == "local" {
		flags = append(flags, "--options=local_locks")
	}
	g.mounts[name] = mountToKill(g.t, harness.StartMount, g.node, g.bucket, filepath.Join(g.dir, name), flags...)
}

func (g *gateways) start() { sh(g.t, "/", `exportfs -r; rpc.nfsd --grace-time 10 --lease-time 10 4`) }

func (g *gateways) stop() {
	if out, err := shell(context.Background(), "/", `rpc.nfsd 0; exportfs -ua; exportfs -f`).CombinedOutput(); err != nil {
		g.t.Errorf("the NFS server does not stop: %v\n%s", err, out)
	}
}

// client mounts a gateway's export with a cache of its own, and returns the directory.
func (g *gateways) client(t *testing.T, version, name string) string {
	dir, export := t.TempDir(), "/"+name
	if version == "3" {
		export = g.dir + export
	}
	options := strings.Replace(strings.Fields(recipe(t, "fstab client"))[3], "vers=4.1", "vers="+version, 1)
	if name == "b" { // so that a few names take several replies to list
		options += ",rsize=4096"
	}
	sh(t, "/", `chmod 755 "$2/.."; mount -t nfs -o "nosharecache,$3" "127.0.0.1:$1" "$2"`, export, dir, options)
	t.Cleanup(func() { check(t, syscall.Unmount(dir, syscall.MNT_FORCE|syscall.MNT_DETACH)) })
	return dir
}
