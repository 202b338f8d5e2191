// Command planted is `make simulate-planted`. It plants bugs in the product, one at a time, and
// fails unless a search in the simulator finds each within a time budget. The bugs exist only in a
// build overlay; the working tree is not changed.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// bug replaces a piece of a file, which must occur once.
type bug struct {
	name, file, old, new string
	// search is the package whose tests must find it.
	search string
	// symptom matches the report of the failure that the bug must cause.
	symptom string
}

const (
	clusterSearch = "./integration/simulate"
	clientSearch  = "./fs/internal/client/simulate"
)

var bugs = []bug{
	{
		name: "an acknowledgement before the sync", file: "replication/wal/commit.go", search: clusterSearch,
		old: "if err := l.active.file.Sync(opAppendSync); err != nil {",
		new: "go l.active.file.Sync(opAppendSync)\nif err := error(nil); err != nil {",
		// A node does not start if a power cut has damaged a part of its log that it took for synced.
		symptom: "is not linearizable|was acknowledged|has not started",
	},
	{
		name: "a lease that is too long", file: "replication/group/lease.go", search: clusterSearch,
		old: "leaseFor = 800 * time.Millisecond", new: "leaseFor = 4 * time.Second",
		symptom: "is not linearizable",
	},
	{
		name: "a chunk released too early", file: "replication/namespace/extents.go", search: clusterSearch,
		old: "if rec.Refs > 1 {\n\t\trec.Refs--", new: "if rec.Refs > 2 {\n\t\trec.Refs--",
		symptom: "was acknowledged|Kind:(missing-data|references)",
	},
	{
		name: "an unconditional queued unlink", file: "fs/internal/metacache/defer_remove.go", search: clientSearch,
		old: "Name: api.Name(e.name), Inode: api.ID(e.id), Seen: seen(e.attr)}", new: "Name: api.Name(e.name), Inode: api.ID(e.id)}",
		symptom: "no order of the calls fits",
	},
	{
		name: "queued unlinks sent after a refusal", file: "fs/internal/queue/send.go", search: clientSearch,
		old: "refused || k.IsRemoval() {", new: "refused {",
		symptom: "has destroyed data after a refusal",
	},
	{
		name: "a destructive call that ignores a refusal", file: "fs/internal/queue/wait.go", search: clientSearch,
		old: "if q.refusals != before || q.Losses.unreported() {", new: "if q.refusals < before {",
		symptom: "has destroyed data after a refusal|no order of the calls fits",
	},
	{
		name: "a loss reported to the wrong fsync", file: "fs/internal/queue/losses.go", search: clientSearch,
		old: "default:\n\t\t\tcontinue", new: "default:\n\t\t\tflag = &call.fileSeen",
		symptom: "an fsync reports the loss of an unrelated call",
	},
}

func main() {
	budget := flag.Duration("budget", 5*time.Minute, "search for each bug for at most this `TIME`")
	only := flag.String("run", "", "plant only the bugs whose names contain this `TEXT`")
	flag.Parse()
	status := 0
	for _, b := range bugs {
		if !strings.Contains(b.name, *only) {
			continue
		}
		if err := b.find(*budget); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", b.name, err)
			status = 1
		}
	}
	os.Exit(status)
}

// plant returns the content of the file with the bug.
func (b bug) plant(root string) ([]byte, error) {
	source, err := os.ReadFile(filepath.Join(root, b.file))
	if count := bytes.Count(source, []byte(b.old)); err == nil && count != 1 {
		err = fmt.Errorf("%s has %q %d times, not once: adapt the planted bug", b.file, b.old, count)
	}
	return bytes.Replace(source, []byte(b.old), []byte(b.new), 1), err
}

// build compiles the search with the bug into dir, and returns the program.
func (b bug) build(dir string) (string, error) {
	source, err := b.plant(".")
	if err != nil {
		return "", err
	}
	patched, overlay, program := filepath.Join(dir, "patched.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "search")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {b.file: patched}})
	if err := errors.Join(err, os.WriteFile(patched, source, 0o600), os.WriteFile(overlay, replace, 0o600)); err != nil {
		return "", err
	}
	build := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-c", "-o", program, b.search)
	build.Stderr = os.Stderr
	return program, build.Run()
}

func (b bug) find(budget time.Duration) error {
	dir, err := os.MkdirTemp("", "bucketdb-planted-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program, err := b.build(dir)
	if err != nil {
		return err
	}
	start := time.Now()
	out, err := exec.Command(program, "-budget", budget.String(), "-keep", dir).CombinedOutput()
	symptom := regexp.MustCompile("(?m)^.*(" + b.symptom + ").*$").Find(out)
	switch {
	case err == nil:
		return fmt.Errorf("the search found nothing in %v", budget)
	case symptom == nil:
		return fmt.Errorf("the search failed for another reason:\n%s", out)
	}
	fmt.Printf("%s: found after %v: %.160s\n", b.name, time.Since(start).Round(time.Second), bytes.TrimSpace(symptom))
	return nil
}
