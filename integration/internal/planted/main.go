// Command planted is `make search-planted`. It plants bugs in the product, and fails unless the search
// finds each within a time budget. The bugs exist only in a build overlay; the working tree is not
// changed.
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

// chosenBug is the environment variable that names the bug of a run.
const chosenBug = "BUCKETDB_PLANTED"

func main() {
	budget := flag.Duration("budget", 10*time.Minute, "search for each bug for at most this `TIME`")
	only := flag.String("run", "", "look only for the bugs whose names match this `PATTERN`")
	flag.Parse()
	if err := findAll(regexp.MustCompile(*only), *budget); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func findAll(only *regexp.Regexp, budget time.Duration) (missed error) {
	dir, err := os.MkdirTemp("", "bucketdb-planted-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program, err := build(dir)
	if err != nil {
		return err
	}
	for _, b := range bugs {
		if only.MatchString(b.name) {
			missed = errors.Join(missed, b.find(program, budget))
		}
	}
	return missed
}

// plant returns the content of the files with all bugs, by their paths below root.
func plant(root string) (map[string][]byte, error) {
	files := map[string][]byte{}
	for i, b := range bugs {
		variable := fmt.Sprint("planted", i)
		for _, e := range b.edits {
			source, err := files[e.file], error(nil)
			if source == nil {
				if source, err = os.ReadFile(filepath.Join(root, e.file)); err != nil {
					return nil, err
				}
			}
			if count := bytes.Count(source, []byte(e.old)); count != 1 {
				return nil, fmt.Errorf("%s has %q %d times, not once: adapt the bug %q", e.file, e.old, count, b.name)
			}
			dir := filepath.Dir(e.file)
			files[e.file] = bytes.Replace(source, []byte(e.old), []byte(strings.ReplaceAll(e.new, "PLANTED", variable)), 1)
			files[filepath.Join(dir, variable+".go")] = fmt.Appendf(nil, "package %s\nimport \"os\"\nvar %s = os.Getenv(%q) == %q\n",
				filepath.Base(dir), variable, chosenBug, b.name)
		}
	}
	return files, nil
}

// build compiles the search with all bugs into dir, and returns the program.
func build(dir string) (string, error) {
	files, err := plant(".")
	replace := map[string]string{}
	for name, source := range files {
		replace[name] = filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		err = errors.Join(err, os.WriteFile(replace[name], source, 0o600))
	}
	overlay, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "search")
	text, _ := json.Marshal(map[string]map[string]string{"Replace": replace}) // strings cannot fail
	if err := errors.Join(err, os.WriteFile(overlay, text, 0o600)); err != nil {
		return "", err
	}
	compile := exec.Command("scripts/go", "test", "-vet=off", "-overlay", overlay, "-c", "-o", program, "./fs/internal/search")
	compile.Env, compile.Stderr = append(os.Environ(), "TAGS=search"), os.Stderr
	return program, compile.Run()
}

func (b bug) find(program string, budget time.Duration) error {
	start, symptom := time.Now(), regexp.MustCompile("(?m)^.*("+b.symptom+").*$")
	// A finding of another kind ends a run too, and the search goes on for the rest of the time.
	for left := budget; left > 0; left = budget - time.Since(start) {
		search := exec.Command(program, "-test.run=^TestSearch$", "-budget", left.String(), "-keep=bin/findings", "-shrink=0")
		search.Env = append(os.Environ(), chosenBug+"="+b.name)
		out, err := search.CombinedOutput()
		if found := symptom.Find(out); found != nil {
			fmt.Printf("%s: found after %v: %.200s\n", b.name, time.Since(start).Round(time.Second), bytes.TrimSpace(found))
			return nil
		}
		if err != nil {
			fmt.Printf("%s: the search has failed for another reason:\n%.1000s\n", b.name, out)
		}
	}
	return fmt.Errorf("%s: not found in %v", b.name, budget)
}
