//go:build kubernetes

package kubernetes

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	chart = "deploy/helm/bucketdb"
	disks = "/var/lib/disks" // of the nodes

	mounterSelector = "--selector=app.kubernetes.io/name=bucketdb-csi-mounter"
)

// release is an installation of the chart. Its namespace, its classes and its driver have its name.
type release struct {
	name  string
	chart string
	root  api.Credentials
	roots *x509.CertPool // nil without TLS
}

var common *release

// commonRelease returns the release that most tests share, which the first of them installs.
func commonRelease(t *testing.T) *release {
	t.Helper()
	if common == nil {
		common = &release{}
		r := installNodes(t, "common", chart, "localhost/bucketdb:test", "--set=imagePullSecrets[0].name=registry")
		r.installDriver(t)
		common = r
	}
	if common.name == "" {
		t.Fatal("an earlier test could not install the chart")
	}
	return common
}

// installNodes follows docs/operate/kubernetes.md, in a namespace that enforces the Pod Security level restricted.
func installNodes(t *testing.T, name, chart, image string, flags ...string) *release {
	t.Helper()
	r := &release{name: name, chart: chart, root: api.Credentials{AccessKey: "root", SecretKey: rand.Text()}}
	kubectl(t, "create", "namespace", name)
	r.enforce(t, "restricted")
	for i := range 3 {
		disk := fmt.Sprintf("%s/%s-%d", disks, name, i)
		check(t, os.MkdirAll(disk, 0o755))
		create(t, `
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: %[2]s, name: data-%[1]s}
  local: {path: %[3]s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}`,
			filepath.Base(disk), name, disk)
	}
	r.kubectl(t, "create", "secret", "generic", "bucketdb", "--from-literal=cluster.secret="+run(t, "bucketdb", "cluster", "secret"),
		"--from-literal=root-user=root", "--from-literal=root-password="+r.root.SecretKey)
	run(t, "helm", append([]string{"install", name, chart, "--namespace=" + name, "--set=found=true,image=" + image,
		"--set=args={--partitions=4},resources.requests.cpu=10m,resources.requests.memory=10Mi"}, flags...)...)
	r.awaitRollout(t, "statefulset/"+name)
	check(t, r.upgrade("found=false"))
	r.awaitRollout(t, "statefulset/"+name)
	return r
}

// installDriver follows docs/operate/kubernetes.md.
func (r *release) installDriver(t *testing.T) {
	t.Helper()
	c := r.client(t)
	check(t, c.AddUser(t.Context(), "csi"))
	check(t, c.Grant(t.Context(), "csi", api.Grant{Bucket: "*", Role: "owner"}))
	key, err := c.AddKey(t.Context(), "csi", "")
	check(t, err)
	r.kubectl(t, "create", "secret", "generic", "bucketdb-csi", "--from-literal=access_key="+key.AccessKey, "--from-literal=secret_key="+key.SecretKey)
	r.enforce(t, "privileged")
	values := fmt.Sprintf("csi.enabled=true,csi.driverName=%[1]s,csi.storageClass.name=%[1]s,csi.snapshotClass.name=%[1]s", r.name)
	for _, sidecar := range []string{"provisioner", "resizer", "snapshotter", "registrar"} {
		values += fmt.Sprintf(",csi.images.%[1]s=localhost/%[1]s:test", sidecar)
	}
	check(t, r.upgrade(values))
	r.awaitAll(t)
}

func (r *release) enforce(t *testing.T, level string) {
	t.Helper()
	kubectl(t, "label", "namespace", r.name, "--overwrite", "pod-security.kubernetes.io/enforce="+level)
}

func (r *release) upgrade(values string) error {
	_, err := try("", "helm", "upgrade", r.name, r.chart, "--namespace="+r.name, "--reset-then-reuse-values", "--set="+values)
	return err
}

// wantRefusal checks that an upgrade fails with each of the texts, and makes no revision. It returns the error.
func (r *release) wantRefusal(t *testing.T, values string, texts ...string) string {
	t.Helper()
	history := func() string { return run(t, "helm", "history", r.name, "--namespace="+r.name) }
	before := history()
	err := r.upgrade(values)
	if err == nil || history() != before {
		t.Fatalf("the upgrade to %s was not refused: %v", values, err)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("the refusal lacks %q: %v", text, err)
		}
	}
	return err.Error()
}

func (r *release) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return kubectl(t, append([]string{"--namespace=" + r.name}, args...)...)
}

func (r *release) awaitRollout(t *testing.T, workload string) {
	t.Helper()
	if _, err := try("", "kubectl", "--namespace="+r.name, "rollout", "status", workload); err != nil {
		defer explainFailure(t)
		t.Fatal(err)
	}
}

// awaitAll waits until every part of the release is up to date and ready.
func (r *release) awaitAll(t *testing.T) {
	t.Helper()
	r.awaitRollout(t, "statefulset/"+r.name)
	r.awaitRollout(t, "deployment/"+r.name+"-csi-controller")
	r.awaitRollout(t, "daemonset/"+r.name+"-csi-node")
	await(t, "jsonpath={.status.numberReady}=1", "--namespace="+r.name, "daemonset/"+r.name+"-csi-mounter")
}

// client is root's, through the release's service.
func (r *release) client(t *testing.T) *api.Client {
	t.Helper()
	scheme := "http://"
	if r.roots != nil {
		scheme = "https://"
	}
	c, err := api.NewClient([]string{scheme + r.address(t) + ":9080"}, api.ClientOptions{Authorize: r.root.Authorize(), RootCAs: r.roots})
	check(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (r *release) address(t *testing.T) string {
	t.Helper()
	return r.kubectl(t, "get", "service", r.name, "--output=jsonpath={.spec.clusterIP}")
}

// createCertificate makes the Secrets cert and ca, and returns the authority.
func (r *release) createCertificate(t *testing.T) *x509.CertPool {
	t.Helper()
	dir := t.TempDir()
	run(t, "bucketdb", "cert", "--dir="+dir, r.name+"."+r.name+".svc", r.address(t))
	r.kubectl(t, "create", "secret", "tls", "cert", "--cert="+dir+"/server.crt", "--key="+dir+"/server.key")
	r.kubectl(t, "create", "secret", "generic", "ca", "--from-file="+dir+"/ca.crt")
	ca, err := os.ReadFile(dir + "/ca.crt")
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return roots
}
