package monitor

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/common/expfmt"

	"github.com/skshohagmiah/bucketdb/internal/diagnose"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// systemFiles describe the machine and the node's resource limits.
var systemFiles = []string{"/etc/os-release", "/proc/version", "/proc/loadavg", "/proc/meminfo", "/proc/self/limits", "/proc/self/status", "/proc/self/cgroup",
	"/proc/pressure/cpu", "/proc/pressure/io", "/proc/pressure/memory", "/sys/fs/cgroup/cpu.max", "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory.events"}

// Diagnosis is GET /diagnosis: a tar archive of the node's state, without its secrets.
func (m *Monitor) Diagnosis(c *gin.Context) error {
	clean, log := diagnose.NewCleaner(), "No log is available: the node is embedded in another program.\n"
	if m.log != nil {
		log = string(m.log.Bytes())
	}
	if node := m.attached(); node != nil {
		users, err := node.Users(c.Request.Context())
		if err != nil { // a chosen password cannot be recognized by its form
			log = fmt.Sprintf("Omitted, because it may contain a password that cannot be redacted right now: %v\n", err)
		} else {
			var secrets []string
			for _, u := range users.ByName {
				for _, k := range u.Keys {
					secrets = append(secrets, k.Secret)
				}
			}
			for _, p := range users.Providers {
				if p.Settings.ClientSecret != "" {
					secrets = append(secrets, p.Settings.ClientSecret)
				}
			}
			clean = diagnose.NewCleaner(secrets...)
		}
	}
	files := []struct {
		name string
		text func() (string, error)
	}{
		{"log.txt", func() (string, error) { return log, nil }},
		{"settings.txt", func() (string, error) { return m.settings, nil }},
		{"build.txt", buildText},
		{"system.txt", systemText},
		{"metrics.txt", m.metricsText},
		{"goroutines.txt", func() (string, error) { return profile("goroutine", 1) }},
		{"heap.pprof", func() (string, error) { return profile("heap", 0) }},
	}
	h := c.Writer.Header()
	h["Content-Type"] = []string{"application/x-tar"}
	h["Cache-Control"] = []string{"no-store"}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	w := tar.NewWriter(rest.ClientWriter{W: c.Writer})
	for _, f := range files {
		text, err := f.text()
		if err != nil {
			text += "\n" + err.Error() + "\n"
		}
		if !strings.HasSuffix(f.name, ".pprof") { // which has names of functions, and is no text
			text = clean.Clean(text)
		}
		if err := w.WriteHeader(&tar.Header{Name: f.name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()}); err != nil {
			return err
		}
		if _, err := io.WriteString(w, text); err != nil {
			return err
		}
	}
	return w.Close()
}

func buildText() (string, error) {
	text := fmt.Sprintf("bucketdb %s, format revision %d\n", formats.Release, formats.Revision)
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return text, fmt.Errorf("the binary has no build information")
	}
	return text + info.String(), nil
}

func systemText() (string, error) {
	var b strings.Builder
	for _, name := range systemFiles {
		text, err := os.ReadFile(name)
		if err != nil {
			text = []byte(err.Error() + "\n") // this kernel, or this container, has none
		}
		fmt.Fprintf(&b, "== %s\n%s\n", name, text)
	}
	return b.String(), nil
}

func (m *Monitor) metricsText() (string, error) {
	all, err := m.Registry.Gather()
	var b bytes.Buffer
	for _, family := range all {
		if _, err := expfmt.MetricFamilyToText(&b, family); err != nil {
			return b.String(), err
		}
	}
	return b.String(), err
}

func profile(name string, kind int) (string, error) {
	var b bytes.Buffer
	err := pprof.Lookup(name).WriteTo(&b, kind)
	return b.String(), err
}
