//go:build kubernetes

package kubernetes

import (
	"strings"
	"testing"
)

func TestPodsShareAVolume(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.start(pod{name: "root", claim: "data"}, pod{name: "user", claim: "data", user: 1000}, pod{name: "reader", claim: "data", readOnly: true})
	a.in("root", "echo one >/v/new; mv /v/new /v/f", "")
	a.in("user", "cat /v/f; echo two >/v/g", "one")
	a.in("reader", "cat /v/g", "two")
	if _, err := a.tryIn("reader", "echo three >/v/h"); err == nil || !strings.Contains(err.Error(), "Read-only") {
		t.Errorf("a write to a read-only volume: %v", err)
	}
	if got := stored(t, a.client(t), a.volume("data"), "g"); got != "two\n" {
		t.Errorf("the bucket has %q", got)
	}
}

func TestSubPathIsADirectoryOrAFileOfTheVolume(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.start(pod{name: "whole", claim: "data"}, pod{name: "directory", claim: "data", subPath: "app/db"})
	a.in("directory", "echo one >/v/f; ls /v", "f")
	a.in("whole", "cat /v/app/db/f", "one")
	a.start(pod{name: "file", claim: "data", subPath: "app/db/f"})
	a.in("file", "cat /v", "one")

	// Each container that restarts after its mount has died gets the same subPath again.
	kill(t, a.mounts())
	for pod, script := range map[string]string{"directory": "cat /v/f", "file": "cat /v"} {
		_, _ = a.tryIn(pod, "kill 1") // the end of the container may end this too
		eventually(t, func() error { _, err := a.tryIn(pod, script); return err })
		a.in(pod, script, "one")
	}
}

func TestVolumeHasAQuotaAndExpands(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.start(pod{name: "app", claim: "data"})
	const fill = "dd if=/dev/urandom of=/v/large bs=1M count=70 conv=fsync"
	if _, err := a.tryIn("app", fill); err == nil || !strings.Contains(err.Error(), "quota") {
		t.Errorf("a write beyond the capacity: %v", err)
	}
	a.do("patch", "pvc", "data", `--patch={"spec": {"resources": {"requests": {"storage": "200Mi"}}}}`)
	await(t, "jsonpath={.status.capacity.storage}=200Mi", "--namespace="+a.namespace, "pvc/data")
	eventually(t, func() error { _, err := a.tryIn("app", "df -m /v | grep -w 200; "+fill); return err })
}

func TestSnapshotsAndClones(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.start(pod{name: "source", claim: "data"})
	a.in("source", "mkdir /v/d; echo first >/v/d/f; ln -s d/f /v/link", "")
	create(t, `
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {namespace: %s, name: first}
spec: {volumeSnapshotClassName: %s, source: {persistentVolumeClaimName: data}}`, a.namespace, a.name)
	await(t, "jsonpath={.status.readyToUse}=true", "--namespace="+a.namespace, "volumesnapshot/first")
	a.in("source", "echo second >/v/d/f", "")

	a.claim("restored", "{apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: first}")
	a.claim("clone", "{kind: PersistentVolumeClaim, name: data}")
	a.start(pod{name: "restored", claim: "restored"}, pod{name: "clone", claim: "clone"})
	a.in("restored", "cat /v/link; rm /v/d/f", "first")
	a.in("clone", "cat /v/link; echo third >/v/d/f", "second")
	a.in("source", "cat /v/link", "second")
}
