package integration

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// container is what this test looks at of a StatefulSet.
type container struct {
	Args    []string
	Env     []struct{ Name, Value string }
	EnvFrom []struct {
		ConfigMapRef struct{ Name string } `yaml:"configMapRef"`
	} `yaml:"envFrom"`
	VolumeMounts []struct {
		Name             string
		MountPath        string `yaml:"mountPath"`
		MountPropagation string `yaml:"mountPropagation"`
	} `yaml:"volumeMounts"`
	LivenessProbe  probe `yaml:"livenessProbe"`
	ReadinessProbe probe `yaml:"readinessProbe"`
}

type probe struct {
	HTTPGet struct{ Path, Port, Scheme string } `yaml:"httpGet"`
}

// statefulSet finds the nodes in a file of deploy/kubernetes.
func statefulSet(t *testing.T, path string) (replicas int, c container) {
	t.Helper()
	f, err := os.Open(path)
	check(t, err)
	defer f.Close()
	for d := yaml.NewDecoder(f); ; {
		var doc struct {
			Kind string
			Spec struct {
				Replicas int
				Template struct {
					Spec struct{ Containers []container }
				}
			}
		}
		if err := d.Decode(&doc); errors.Is(err, io.EOF) {
			t.Fatalf("%s has no StatefulSet", path)
		} else if err != nil {
			t.Fatal(err)
		}
		if doc.Kind == "StatefulSet" {
			return doc.Spec.Replicas, doc.Spec.Template.Spec.Containers[0]
		}
	}
}

// lastingConfigMaps returns the data of the ConfigMaps in a manifest that Helm never deletes, by name.
func lastingConfigMaps(t *testing.T, path string) map[string]map[string]string {
	t.Helper()
	f, err := os.Open(path)
	check(t, err)
	defer f.Close()
	found := map[string]map[string]string{}
	for d := yaml.NewDecoder(f); ; {
		var doc struct {
			Kind     string
			Metadata struct {
				Name        string
				Annotations map[string]string
			}
			Data map[string]string
		}
		err := d.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return found
		}
		check(t, err)
		if doc.Kind == "ConfigMap" && doc.Metadata.Annotations["helm.sh/resource-policy"] == "keep" {
			found[doc.Metadata.Name] = doc.Data
		}
	}
}

// checkMounted checks that each file in a container's arguments is on one of its volumes.
func checkMounted(t *testing.T, what string, c container) {
	t.Helper()
	mounted := map[string]bool{}
	for _, m := range c.VolumeMounts {
		mounted[m.MountPath] = true
	}
	for _, arg := range c.Args {
		if _, path, _ := strings.Cut(arg, "="); filepath.IsAbs(path) && !mounted[filepath.Dir(path)] {
			t.Errorf("%s: nothing is mounted for %s", what, arg)
		}
	}
}

// TestEcosystemKubernetes: the manifests are what the chart makes, and the nodes that they describe found a cluster and join it: their command lines are
// run here, with addresses of loopback in the place of the names that Kubernetes gives them.
func TestEcosystemKubernetes(t *testing.T) {
	need.Command(t, "helm")
	root, err := harness.Root()
	check(t, err)
	dir := t.TempDir()
	sh(t, root, `helm lint --strict deploy/helm/bucketdb >"$1"/lint || { cat "$1"/lint; exit 1; }
scripts/kubernetes.sh "$1"
diff -r deploy/kubernetes "$1" -x lint || { echo "run scripts/kubernetes.sh"; exit 1; }`, dir)

	for _, values := range []string{"tlsSecret=cert,encryptionKeySecret=keys", "args={--tls-cert=/own/crt},extraVolumes[0].name=own,extraVolumeMounts[0].mountPath=/own"} {
		rendered := filepath.Join(t.TempDir(), "chart.yaml")
		sh(t, root, `helm template bucketdb deploy/helm/bucketdb --set "$1" >"$2"`, values, rendered)
		_, c := statefulSet(t, rendered)
		if c.LivenessProbe.HTTPGet.Scheme != "HTTPS" || c.ReadinessProbe.HTTPGet.Scheme != "HTTPS" {
			t.Errorf("%s: the probes are %+v and %+v", values, c.LivenessProbe, c.ReadinessProbe)
		}
		checkMounted(t, values, c)
	}

	secret := filepath.Join(dir, "secret")
	sh(t, dir, `"$1" cluster secret >secret`, bin(t))
	check(t, os.WriteFile(filepath.Join(dir, "root"), []byte(api.Credentials{AccessKey: "root", SecretKey: "of-this-test"}.Text()), 0o600))
	names := []string{"/secret/cluster.secret", secret}
	ports := addresses(t, 9)
	for i := range 3 {
		names = append(names, fmt.Sprintf("bucketdb-%d.bucketdb-nodes:8080", i), ports[3*i])
	}
	var configMaps map[string]map[string]string // that Kubernetes has
	start := func(i int, c container) (end func()) {
		t.Helper()
		pod, home := fmt.Sprintf("bucketdb-%d", i), filepath.Join(dir, fmt.Sprint(i))
		replace := strings.NewReplacer(append(names, "$(POD_NAME).bucketdb-nodes", "127.0.0.1", "$(POD_NAME)", pod, ":9000", ports[3*i+2])...)
		var args []string
		for _, arg := range c.Args {
			args = append(args, replace.Replace(arg))
		}
		check(t, os.MkdirAll(home, 0o755))
		cmd := exec.Command(bin(t), args...)
		// What the Dockerfile sets, and the Secret.
		cmd.Env = append(os.Environ(), "BUCKETDB_DEFAULT_METADATA="+home+"/metadata", "BUCKETDB_DEFAULT_STORAGE="+home+"/chunks", "BUCKETDB_DEFAULT_HTTP="+ports[3*i], "BUCKETDB_DEFAULT_API="+ports[3*i+1],
			"BUCKETDB_PARTITIONS=4", "BUCKETDB_ROOT_USER=root", "BUCKETDB_ROOT_PASSWORD=of-this-test")
		for _, from := range c.EnvFrom {
			for name, value := range configMaps[from.ConfigMapRef.Name] {
				cmd.Env = append(cmd.Env, name+"="+replace.Replace(value))
			}
		}
		for _, v := range c.Env {
			if v.Value != "" {
				cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
			}
		}
		log, err := os.OpenFile(filepath.Join(home, "log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		check(t, err)
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
		check(t, cmd.Start())
		ended := false
		end = func() {
			if !ended {
				ended = true
				check(t, cmd.Process.Signal(os.Interrupt))
				check(t, cmd.Wait())
			}
		}
		t.Cleanup(func() {
			end()
			if text, err := os.ReadFile(log.Name()); t.Failed() {
				t.Logf("%s: %s %v", pod, tail(string(text), 4<<10), err)
			}
		})
		return end
	}
	ready := func(i int, p probe) {
		t.Helper()
		check(t, harness.Poll(t.Context(), 2*time.Minute, func() error {
			resp, err := http.Get("http://" + ports[3*i+1] + p.HTTPGet.Path)
			if err != nil {
				return err
			}
			if resp.Body.Close(); resp.StatusCode != http.StatusOK || p.HTTPGet.Port != "api" {
				return fmt.Errorf("%+v: %s", p, resp.Status)
			}
			return nil
		}))
	}

	replicas, c := statefulSet(t, filepath.Join(root, "deploy/kubernetes/found.yaml"))
	if replicas != 1 {
		t.Fatalf("%d nodes found a cluster each", replicas)
	}
	end := start(0, c)
	ready(0, c.LivenessProbe)
	ready(0, c.ReadinessProbe)
	end()
	founder := c
	replicas, c = statefulSet(t, filepath.Join(root, "deploy/kubernetes/bucketdb.yaml"))
	configMaps = lastingConfigMaps(t, filepath.Join(root, "deploy/kubernetes/bucketdb.yaml"))
	var ends []func()
	for i := range replicas {
		ends = append(ends, start(i, c))
	}
	for i := range replicas {
		ready(i, c.ReadinessProbe)
	}
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		said, err := exec.Command(bin(t), "cluster", "nodes", "--endpoint", ports[1], "--credentials-file", filepath.Join(dir, "root")).CombinedOutput()
		if err != nil || strings.Count(string(said), " up ") != 3 {
			return fmt.Errorf("not all three are up: %v\n%s", err, said)
		}
		return nil
	}))

	// After a rollback to the first revision, its node has an empty disk, and the Secret is read-only.
	for _, end := range ends {
		end()
	}
	sh(t, dir, "rm -r 0 *.member")
	start(0, founder)
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		said, _ := exec.Command(bin(t), "health", "--endpoint", ports[1]).CombinedOutput() // it is to fail
		if !strings.Contains(string(said), "is not in a cluster yet") {
			return fmt.Errorf("the node does not wait to join the others: %s", said)
		}
		return nil
	}))
}

// TestEcosystemChartNotes checks that the notes of an upgrade give the way back.
func TestEcosystemChartNotes(t *testing.T) {
	need.Command(t, "helm")
	root, err := harness.Root()
	check(t, err)
	// Without a cluster, Helm prints notes only as a part of a manifest.
	notes := sh(t, t.TempDir(), `cp -r "$1"/deploy/helm/bucketdb chart && mv chart/templates/NOTES.txt chart/
echo 'notes: {{ tpl (.Files.Get "NOTES.txt") . | toJson }}' >chart/templates/notes.yaml
helm template store chart --is-upgrade --show-only templates/notes.yaml`, root)
	for _, want := range []string{"statefulset/store", "bucketdb cluster upgrade hold", "bucketdb cluster upgrade finish", "helm rollback store REVISION"} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes lack %q:\n%s", want, notes)
		}
	}
}
