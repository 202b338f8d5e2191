//go:build linux

package csidriver

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func capability(mode csi.VolumeCapability_AccessMode_Mode, flags ...string) *csi.VolumeCapability {
	return &csi.VolumeCapability{
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{MountFlags: flags}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: mode},
	}
}

const writer = csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER

func TestOptionsThatReachOutsideTheVolumeAreRefused(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"endpoint=hidden", "ca_file=hidden", "credentials-file=hidden", "config=hidden",
		"cache-dir=hidden", "log-file=hidden", "metrics=hidden", "options=hidden", "allow_suid", "allow-dev", "suid",
		"remount", "background", "read-only=hidden", "ro=hidden", "uid=hidden", "uid", "uid=0,config=hidden", " ro"} {
		_, err := mountOptions(capability(writer, "noatime", flag), false)
		if status.Code(err) != codes.InvalidArgument || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func TestReaderModesAreReadOnly(t *testing.T) {
	t.Parallel()
	for number, name := range csi.VolumeCapability_AccessMode_Mode_name {
		options, err := mountOptions(capability(csi.VolumeCapability_AccessMode_Mode(number), "rw"), false)
		if (err != nil) != (name == "UNKNOWN") || slices.Equal(options, []string{"rw", "ro"}) != strings.HasSuffix(name, "READER_ONLY") {
			t.Errorf("%s: %q, %v", name, options, err)
		}
	}
}

func TestListenReplacesOnlyAnAbandonedSocket(t *testing.T) {
	t.Parallel()
	socket, file := filepath.Join(t.TempDir(), "s"), filepath.Join(t.TempDir(), "f")
	first, err := listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, taken := range []string{socket, file} {
		if _, err := listen(taken); err == nil {
			t.Errorf("%s was replaced", taken)
		}
	}
	first.(*net.UnixListener).SetUnlinkOnClose(false)
	first.Close()
	second, err := listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	second.Close()
}

func TestSecondOperationIsAborted(t *testing.T) {
	t.Parallel()
	var f inFlight
	end, _ := f.begin("a")
	_, same := f.begin("a")
	_, other := f.begin("b")
	end()
	if _, later := f.begin("a"); status.Code(same) != codes.Aborted || other != nil || later != nil {
		t.Errorf("the same key: %v; another: %v; afterwards: %v", same, other, later)
	}
}

func FuzzRequestText(f *testing.F) {
	for _, seed := range []string{"pvc-1", "photos/2020", "photos/../x", "photos//x", "-o", "csi-0", "Ünicode", "uid=1,ro", "s3://b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if v, err := parseVolume(text); err == nil && (v.id() != text || strings.ContainsAny(text, " \t\n\\")) {
			t.Errorf("the ID %q is read as %+v", text, v)
		}
		bucket := bucketFor(text)
		if _, err := parseVolume(bucket); err != nil || !isProvisioned(api.Bucket{Name: api.Name(bucket), Owner: ownerPrefix + text}) {
			t.Errorf("the volume %q gets the bucket %q: %v", text, bucket, err)
		}
		if bucket != text && bucketFor(bucket) == bucket {
			t.Errorf("the volumes %q and %q share a bucket", text, bucket)
		}
		if options, _ := mountOptions(capability(writer, text), false); strings.ContainsAny(strings.Join(options, ""), "/~, \n") {
			t.Errorf("%q gives the options %q", text, options)
		}
	})
}
