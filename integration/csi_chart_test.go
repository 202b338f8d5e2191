package integration

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// manifest is what the tests look at of an object of the chart.
type manifest struct {
	Kind        string
	Metadata    struct{ Name string }
	Provisioner string
	Parameters  map[string]string
	Spec        struct {
		UpdateStrategy struct {
			RollingUpdate map[string]int `yaml:"rollingUpdate"`
		} `yaml:"updateStrategy"`
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct {
				Containers       []container
				Volumes          []struct{ Name string }
				ImagePullSecrets []struct{ Name string } `yaml:"imagePullSecrets"`
			}
		}
	}
}

// renderCSI returns the chart's objects by KIND/NAME, with the driver enabled.
func renderCSI(t *testing.T, values string) map[string]manifest {
	t.Helper()
	need.Command(t, "helm")
	root, err := harness.Root()
	check(t, err)
	text := sh(t, root, `report=$(helm lint --strict deploy/helm/bucketdb --set "$1") || { echo "$report"; exit 1; }
helm template bucketdb deploy/helm/bucketdb --namespace storage --set "$1"`, "csi.enabled=true,"+values)
	objects := map[string]manifest{}
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var m manifest
		err := d.Decode(&m)
		if errors.Is(err, io.EOF) {
			return objects
		}
		check(t, err)
		objects[m.Kind+"/"+m.Metadata.Name] = m
	}
}

func TestEcosystemCSIChart(t *testing.T) {
	t.Parallel()
	objects := renderCSI(t, "tlsSecret=cert,csi.caSecret=ca,csi.mountSecret=writer,csi.storageClass.parameters.compression=zstd,csi.snapshotClass.name=hourly")
	class := objects["StorageClass/bucketdb"]
	if _, ok := objects["CSIDriver/"+class.Provisioner]; !ok || class.Parameters["compression"] != "zstd" ||
		class.Parameters["csi.storage.k8s.io/provisioner-secret-name"] != "bucketdb-csi" ||
		class.Parameters["csi.storage.k8s.io/node-publish-secret-name"] != "writer" {
		t.Errorf("the StorageClass is %+v", class)
	}
	if class := objects["VolumeSnapshotClass/hourly"]; class.Parameters["csi.storage.k8s.io/snapshotter-secret-name"] != "bucketdb-csi" {
		t.Errorf("the VolumeSnapshotClass is %+v", class)
	}
	if _, ok := objects["ResourceQuota/bucketdb-csi-critical-pods"]; !ok {
		t.Error("GKE would refuse the machines' pods: there is no ResourceQuota")
	}
	if got := objects["DaemonSet/bucketdb-csi-mounter"].Spec.UpdateStrategy.RollingUpdate; !maps.Equal(got, map[string]int{"maxSurge": 1, "maxUnavailable": 0}) {
		t.Errorf("an upgrade would end all mounts: the mounter's update strategy is %v", got)
	}
	for _, name := range []string{"Deployment/bucketdb-csi-controller", "DaemonSet/bucketdb-csi-node", "DaemonSet/bucketdb-csi-mounter"} {
		pod := objects[name].Spec.Template
		if pod.Metadata.Labels["app.kubernetes.io/name"] == "bucketdb" {
			t.Errorf("the nodes' services select %s", name)
		}
		ours := pod.Spec.Containers[0]
		if !slices.Contains(ours.Args, "--endpoint=https://bucketdb.storage.svc:9080") || !slices.Contains(ours.Args, "--ca-file=/ca/ca.crt") {
			t.Errorf("%s runs %q", name, ours.Args)
		}
		checkMounted(t, name, ours)
		for _, c := range pod.Spec.Containers {
			for _, m := range c.VolumeMounts {
				if !slices.Contains(pod.Spec.Volumes, struct{ Name string }{m.Name}) {
					t.Errorf("%s has no volume %s", name, m.Name)
				}
				if m.Name == "pods" && m.MountPropagation != "Bidirectional" {
					t.Errorf("the mounts of %s stay in its container", name)
				}
			}
		}
	}
}

// The conformance suite of kubernetes-csi passes against the command lines of the chart.
func TestEcosystemCSISanity(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	objects := renderCSI(t, "csi.endpoints={"+m.node.URL()+"}")
	run := func(socket, object string) *csiContainer {
		args := objects[object].Spec.Template.Spec.Containers[0].Args
		for i, arg := range args {
			args[i] = strings.NewReplacer("$(NODE_NAME)", "machine", "=:9809", "=127.0.0.1:0", "/csi.sock", "/"+socket+".sock").Replace(arg)
		}
		return m.container(socket, args...)
	}
	run("mounter", "DaemonSet/bucketdb-csi-mounter")
	driver, controller := run("csi", "DaemonSet/bucketdb-csi-node"), run("controller", "Deployment/bucketdb-csi-controller")

	var secrets strings.Builder
	for _, call := range []string{"CreateVolume", "DeleteVolume", "ControllerValidateVolumeCapabilities", "ControllerExpandVolume", "NodePublishVolume",
		"CreateSnapshot", "DeleteSnapshot", "ListSnapshots"} {
		fmt.Fprintf(&secrets, "%sSecret: {access_key: %q, secret_key: %q}\n", call, m.secrets["access_key"], m.secrets["secret_key"])
	}
	file := filepath.Join(m.dir, "secrets.yaml")
	check(t, os.WriteFile(file, []byte(secrets.String()), 0o600))
	root, err := harness.Root()
	check(t, err)
	out := sh(t, root, `go run -mod=readonly -modfile=scripts/tools/go.mod github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity --ginkgo.no-color \
  --csi.endpoint "$1" --csi.controllerendpoint "$2" --csi.secrets "$3" \
  --csi.mountdir "$4"/target --csi.stagingdir "$4"/staging`, driver.socket, controller.socket, file, m.path(""))
	summary := regexp.MustCompile(`SUCCESS! -- (\d+) Passed.*`).FindStringSubmatch(out)
	if summary == nil {
		t.Fatal(out)
	}
	t.Log(summary[0])
	if passed, _ := strconv.Atoi(summary[1]); passed < 54 {
		t.Errorf("the suite skipped too much: %s", summary[0])
	}
}
