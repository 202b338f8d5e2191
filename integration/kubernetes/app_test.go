//go:build kubernetes

package kubernetes

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// app is the namespace of one test, with its claims and pods.
type app struct {
	*release
	t         *testing.T
	namespace string
	writers   []writer
}

// newApp creates the namespace. When the test ends, everything in it must go away without a trace.
func newApp(t *testing.T, r *release) *app {
	name := strings.ToLower(regexp.MustCompile(`\W|_`).ReplaceAllString(t.Name(), "-"))
	a := &app{release: r, t: t, namespace: name}
	kubectl(t, "create", "namespace", name)
	await(t, "create", "--namespace="+name, "serviceaccount/default")
	t.Cleanup(func() {
		explainFailure(t)
		a.remove()
	})
	return a
}

func (a *app) remove() {
	a.stopPods()
	a.do("delete", "volumesnapshots,pvc", "--all")
	c := a.client(a.t)
	eventually(a.t, func() error {
		buckets, err := c.Buckets(context.Background()) // the test's has ended
		if err == nil && len(buckets) > 0 {
			err = fmt.Errorf("the bucket %s is left", buckets[0].Name)
		}
		return err
	})
}

// stopPods deletes the pods, and waits until the machine has none of their mounts.
func (a *app) stopPods() {
	a.t.Helper()
	a.do("delete", "pods", "--all")
	eventually(a.t, func() error {
		table, err := os.ReadFile("/proc/self/mounts")
		if left := regexp.MustCompile(`.* fuse.bucketdb`).Find(table); left != nil {
			return fmt.Errorf("a mount is left: %s", left)
		}
		return err
	})
}

// do runs kubectl in the namespace.
func (a *app) do(args ...string) string {
	a.t.Helper()
	return kubectl(a.t, append([]string{"--namespace=" + a.namespace}, args...)...)
}

// claim creates a PersistentVolumeClaim of 64 MiB. Its source is a dataSource in YAML, or "".
func (a *app) claim(name, source string) {
	a.t.Helper()
	create(a.t, `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {namespace: %s, name: %s}
spec:
  storageClassName: %s
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 64Mi}}
  dataSource: %s`, a.namespace, name, a.name, source)
}

// volume waits until a claim is bound, and returns the name of its volume and bucket.
func (a *app) volume(claim string) string {
	a.t.Helper()
	await(a.t, "jsonpath={.status.phase}=Bound", "--namespace="+a.namespace, "pvc/"+claim)
	return a.do("get", "pvc", claim, "--output=jsonpath={.spec.volumeName}")
}

// pod has a claim at /v.
type pod struct {
	name, claim, subPath string
	user                 int
	readOnly             bool
	command              string // in YAML; by default it sleeps
}

// start creates pods, and waits until they run.
func (a *app) start(pods ...pod) {
	a.t.Helper()
	for _, p := range pods {
		create(a.t, `
apiVersion: v1
kind: Pod
metadata: {namespace: %s, name: %s}
spec:
  automountServiceAccountToken: false
  volumes:
    - {name: v, persistentVolumeClaim: {claimName: %s, readOnly: %t}}
    - {name: journals, hostPath: {path: %s, type: DirectoryOrCreate}}
  containers:
    - name: main
      image: localhost/shell:test
      command: %s
      securityContext: {runAsUser: %d}
      volumeMounts: [{name: v, mountPath: /v, subPath: %q}, {name: journals, mountPath: /journals}]`,
			a.namespace, p.name, p.claim, p.readOnly, a.journals(), p.command, p.user, p.subPath)
	}
	await(a.t, "condition=Ready", "--namespace="+a.namespace, "pods", "--all")
}

func (a *app) tryIn(pod, script string) (string, error) {
	return try("", "kubectl", "--namespace="+a.namespace, "exec", pod, "--", "sh", "-ec", script)
}

// in runs a script in a pod, and checks what it prints.
func (a *app) in(pod, script, want string) {
	a.t.Helper()
	if got, err := a.tryIn(pod, script); err != nil || got != want {
		a.t.Fatalf("%s in %s prints %q, not %q: %v", script, pod, got, want, err)
	}
}

// stored reads a file through the REST API, so from the cluster and not from a mount or a disk.
func stored(t *testing.T, c *api.Client, bucket, key string) string {
	t.Helper()
	r, err := c.Get(t.Context(), bucket, key, api.GetOptions{})
	if err != nil {
		t.Fatalf("read %s/%s: %v", bucket, key, err)
	}
	defer r.Close()
	text, err := io.ReadAll(r)
	check(t, err)
	return string(text)
}

// writer is a pod that runs the command writer.
type writer struct{ name, subPath string }

func (a *app) journals() string { return filepath.Join("/var/lib/journals", a.namespace) }

// startWriters starts three writers on the claim "data": two share a log, and one has a subPath.
func (a *app) startWriters() {
	a.t.Helper()
	a.writers = []writer{{"first", ""}, {"second", ""}, {"third", "app/db"}}
	var pods []pod
	for _, w := range a.writers {
		pods = append(pods, pod{name: w.name, claim: "data", subPath: w.subPath, command: "[/writer, /v, /journals/" + w.name + "]"})
	}
	a.start(pods...)
	a.awaitWrites()
}

// journal returns the rest of each of a writer's lines that begin with a word: "stored" or "failed".
func (a *app) journal(w writer, word string) (entries []string) {
	text, _ := os.ReadFile(filepath.Join(a.journals(), w.name)) // there is none before it starts
	for line := range strings.Lines(string(text)) {
		if entry, ok := strings.CutPrefix(line, word+" "); ok {
			entries = append(entries, strings.TrimSpace(entry))
		}
	}
	return entries
}

// awaitWrites waits until every writer has stored several more records.
func (a *app) awaitWrites() {
	a.t.Helper()
	goals := map[writer]int{}
	for _, w := range a.writers {
		goals[w] = len(a.journal(w, "stored")) + 5
	}
	eventually(a.t, func() error {
		for w, goal := range goals {
			if len(a.journal(w, "stored")) < goal {
				return fmt.Errorf("%s stores nothing; it has failed with %q", w.name, a.journal(w, "failed"))
			}
		}
		return nil
	})
}

func (a *app) wantNoFailure() {
	a.t.Helper()
	for _, w := range a.writers {
		if failures := a.journal(w, "failed"); len(failures) > 0 {
			a.t.Errorf("%s has failed: %q", w.name, failures)
		}
	}
}

// wantAllStored checks that the cluster has every acknowledged record whole, and once in its log.
func (a *app) wantAllStored() {
	a.t.Helper()
	c, bucket, records, failures := a.client(a.t), a.volume("data"), 0, 0
	for _, w := range a.writers {
		names := a.journal(w, "stored")
		log := stored(a.t, c, bucket, path.Join(w.subPath, "log"))
		for _, name := range names {
			if n := strings.Count(log, name+"\n"); n != 1 {
				a.t.Fatalf("the log has the record %s of %s %d times", name, w.name, n)
			}
			if got := stored(a.t, c, bucket, path.Join(w.subPath, name)); got != strings.Repeat(name, 1000) {
				a.t.Fatalf("the record %s of %s is damaged, with %d bytes", name, w.name, len(got))
			}
		}
		records, failures = records+len(names), failures+len(a.journal(w, "failed"))
	}
	a.t.Logf("all %d acknowledged records are stored; the writers failed %d times", records, failures)
}
