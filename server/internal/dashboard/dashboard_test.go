package dashboard

import (
	"crypto/sha256"
	"fmt"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestFiles: every file is served with its type and the page's policy, and everything that one asks for is there.
func TestFiles(t *testing.T) {
	if len(files()) < 5 {
		t.Fatalf("only %d files are in the binary", len(files()))
	}
	asked := regexp.MustCompile(`(?:from "\./|(?:src|href)(?:=|: )"dashboard/)([^"]+)"`)
	found := 0
	for name, f := range files() {
		w := httptest.NewRecorder()
		if !Serve(w, httptest.NewRequest("GET", "/", nil), name) || w.Code != 200 || w.Body.String() != string(f.content) {
			t.Errorf("%s: %d", name, w.Code)
		}
		csp := w.Header().Get("Content-Security-Policy")
		if types[path.Ext(name)] == "" || w.Header().Get("Content-Type") != types[path.Ext(name)] || w.Header().Get("X-Content-Type-Options") != "nosniff" ||
			!strings.HasPrefix(csp, "default-src 'none'; script-src 'self'; ") || strings.Contains(csp, "unsafe") {
			t.Errorf("%s: %v", name, w.Header())
		}
		for _, m := range asked.FindAllStringSubmatch(string(f.content), -1) {
			found++
			if _, there := files()[m[1]]; !there {
				t.Errorf("%s asks for %s, which is not there", name, m[1])
			}
		}
	}
	if found < len(files()) {
		t.Errorf("only %d references were found: the expression is out of date", found)
	}
	if Serve(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil), "nothing") {
		t.Error("a file that is not there was served")
	}
}

// TestVendoredFilesAreUnmodified pins the files of the npm package uplot 1.6.32. A new version also
// changes DESIGN.md and the SBOM entry in scripts/release.sh.
func TestVendoredFilesAreUnmodified(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"uPlot.LICENSE.txt": "8f989229699b4fe2f1a0432d0e9edc338a8a911e250e2d1b01ecd770a5f5b1bd",
		"uPlot.iife.min.js": "19c8d4c6ad88929a79f4ae49d6f7161566dfd0ba3d15cc495e974f787eb78f1f",
		"uPlot.min.css":     "df630c6a8d6f8eeaff264b50f73ce5b114f646ffd9a0bb74f049b0a00135fa04",
	} {
		if got := fmt.Sprintf("%x", sha256.Sum256(files()[name].content)); got != want {
			t.Errorf("%s has the SHA-256 %s", name, got)
		}
	}
}

// TestWeight: the whole page comes in less than 300 KB, though it is sent as it was written.
func TestWeight(t *testing.T) {
	sum := 0
	for _, f := range files() {
		sum += len(f.content)
	}
	if sum == 0 || sum > 300_000 {
		t.Errorf("its files have %d bytes", sum)
	}
}
